//! Prints what we measure of each step of the server's script, beside the arithmetic.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, ensure};
use queuebench::queue::client::Client as _;
use queuebench::queue::driver::Driven;
use queuebench_harness::plan::Plan;
use queuebench_harness::profile::Profile;
use queuebench_harness::trial::{self, TrialConfig};
use queuebench_harness::units::Span;
use queuebench_model::{Fault, FaultCost, FaultKind, Victim};
use queuebench_reports::conclusion::measure_faults;

use crate::client::Reference;
use crate::script::{LENGTH, Mishap, PARTITIONS, SCRIPT, Step};

const RATE_PER_S: f64 = 500.0;

/// The steps that the harness is told of.
fn faults() -> impl Iterator<Item = &'static Step> {
    SCRIPT.iter().filter(|step| step.mishap != Mishap::SlowStart)
}

/// Runs one trial, and measures its faults as a run does. The server injects them itself.
pub(crate) fn measure(server: SocketAddr) -> Result<Vec<FaultCost>> {
    // Only a trial with a fault in its profile keeps the times of its messages.
    // After a fault, it waits out the drain deadline for a server that does not tell its depth.
    let text = format!(
        "name = 'reference'\ndrain_deadline = '2s'\nworkload.payload = '256B'\n\
         fault = [{{ at = '2s', kind = 'pause', duration = '1s' }}]\n\
         phase = [{{ name = 'steady', model = 'open', rate = '{RATE_PER_S}/s', duration = '{}', in_flight = 4096 }}]",
        Span(LENGTH)
    );
    let profile = Profile::parse(&text, "reference")?;
    let spec = TrialConfig { embedded: false, ..TrialConfig::standalone("reference", profile) };
    let plan = Arc::new(Plan::new(&spec.profile, spec.seed, spec.shard)?);
    let runtime = tokio::runtime::Runtime::new()?;
    let queue = Arc::new(runtime.block_on(Driven::<Reference>::connect(Reference::at(server)))?);
    let mut trial = trial::run(&[queue], &plan, &spec, &Default::default(), &mut |_| {})?.trial;

    trial.faults = faults()
        .map(|step| Fault {
            kind: FaultKind::Pause,
            victim: Victim::Servers { names: spec.subject.clone(), role: None },
            start_s: step.period().start.as_secs_f64(),
            end_s: Some(step.period().end.as_secs_f64()),
        })
        .collect();
    measure_faults(&mut trial);
    let costs = trial.fault_costs;
    ensure!(costs.len() == faults().count(), "the load ended before the script");
    Ok(costs)
}

fn cell_in_ms(ours_s: Option<f64>, truth_s: f64) -> String {
    format!("{:.0} ({:.0})", ours_s.unwrap_or(f64::NAN) * 1e3, truth_s * 1e3)
}

/// Each cell has our figure, and the truth in brackets.
pub(crate) fn print_table(costs: &[FaultCost]) {
    println!(
        "| the server | outage, ms | share of the load, % | messages hit | longest delay, ms | recovery, ms |"
    );
    println!("|---|--:|--:|--:|--:|--:|");
    for (step, cost) in faults().zip(costs) {
        let period = step.period();
        let length_s = (period.end - period.start).as_secs_f64();
        // The messages that become due at the very end of a stall are not late.
        let late = (length_s - cost.delayed_after_s) * RATE_PER_S;
        let part = 1.0 / f64::from(PARTITIONS);
        let (what, [outage_s, share, hit, delay_s, recovery_s]) = match step.mishap {
            Mishap::Stall | Mishap::SlowStart => ("stalls", [length_s, 1.0, late, length_s, length_s]),
            Mishap::Refusal => ("refuses", [length_s, 1.0, length_s * RATE_PER_S, 0.0, length_s]),
            Mishap::HeldBack => ("holds one message back", [0.0, 0.0, 1.0, length_s, 0.0]),
            Mishap::PartitionAway => {
                ("holds one of four partitions back", [length_s, part, late * part, length_s, length_s])
            }
        };
        let earlier = SCRIPT.iter().rfind(|other| other.period().start < period.start);
        let after = match earlier.map(|earlier| earlier.mishap) {
            Some(Mishap::SlowStart) => ", just after a slow time",
            _ => "",
        };
        let sides = cost.publishing.into_iter().chain(cost.delivering);
        let worst = sides.max_by(|a, b| a.length_s.total_cmp(&b.length_s)).unwrap_or_default();
        println!(
            "| {what} for {:.0} ms{after} | {} | {:.0} ({:.0}) | {} ({hit:.0}) | {} | {} |",
            length_s * 1e3,
            cell_in_ms(Some(cost.outage_s()), outage_s),
            worst.load_share * 100.0,
            share * 100.0,
            cost.hit.total(),
            cell_in_ms(cost.longest_delay_s, delay_s),
            cell_in_ms(cost.recovered_at_s.map(|at_s| at_s - period.start.as_secs_f64()), recovery_s),
        );
    }
}
