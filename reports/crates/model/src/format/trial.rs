//! Converts trials, phases and faults to and from their stored forms.

use std::time::Duration;

use super::{
    OtherKeys,
    keys::{Keys, Unreadable},
    record, resources,
};
use crate::{Fault, FaultKind, Outcome, Phase, Trial, Victim, ViolationKind};

/// The keys of a whole trial.
fn trial_keys(trial: &mut Trial, keys: &mut Keys<'_>) {
    keys.proof("witness", &mut trial.witness);
    keys.proof("not_verified", &mut trial.not_verified);
    keys.proof("not_received", &mut trial.not_received);
    keys.proof("consumer_restarts", &mut trial.consumer_restarts);
    keys.proof("queue_gone", &mut trial.queue_gone);
    keys.proof("cut_short", &mut trial.cut_short);
    keys.detail("doubt", &mut trial.doubt);
    keys.detail("delivery_limit", &mut trial.delivery_limit);
    keys.detail("holdings", &mut trial.holdings);
    keys.detail("ended_servers", &mut trial.ended_servers);
    keys.detail("server_limits", &mut trial.server_limits);
    keys.detail("message_times", &mut trial.message_times);
    keys.detail("fault_costs", &mut trial.fault_costs);
    keys.detail("outages", &mut trial.outages);
    keys.detail("evidence", &mut trial.evidence);
    keys.detail("counterexample", &mut trial.counterexample);
    keys.detail("program", &mut trial.program);
    keys.proof("service", &mut trial.service);
    keys.detail("consumer_periods", &mut trial.consumer_periods);
    keys.detail("upgrades", &mut trial.upgrades);
    keys.detail("overtime_s", &mut trial.extension_s);
    keys.detail("disk_bytes_by_window", &mut trial.disk_writes);
    keys.detail("not_measured", &mut trial.not_measured);
    keys.pair(["client_errors", "client_error"], &mut trial.client_errors);
    rejection_keys(trial, keys);
    violation_keys(trial, keys);
}

fn phase_keys(phase: &mut Phase, keys: &mut Keys<'_>) {
    keys.proof("unsent", &mut phase.unsent);
    keys.proof("timed_out", &mut phase.timed_out);
    keys.proof("watched", &mut phase.watched);
    keys.detail("blocked", &mut phase.blocked);
    keys.detail("bottleneck", &mut phase.bottleneck);
    let mut cpu_us = phase.harness_cpu.map(|cpu| u64::try_from(cpu.as_micros()).unwrap_or(u64::MAX));
    keys.detail("harness_cpu_us", &mut cpu_us);
    phase.harness_cpu = cpu_us.map(Duration::from_micros);
    keys.detail("pacing", &mut phase.pacing);
    keys.detail("own_waits", &mut phase.own_waits);
    keys.detail("consumers", &mut phase.consumers);
    keys.pair(["consumers_without_partition", "consumers_in_groups"], &mut phase.unassigned);
    keys.detail("disturbance", &mut phase.disturbance);
    keys.detail("cores", &mut phase.core_use);
    keys.detail("phase_cpu_us_per_message", &mut phase.cost.cpu_us);
    keys.detail("disk_bytes_per_message", &mut phase.cost.disk_bytes);
    keys.detail("network_bytes_per_message", &mut phase.cost.network_bytes);
    keys.proof("clock_uncertainty_us", &mut phase.clocks.uncertainty_us);
    keys.detail("clock_tolerance_exceeded", &mut phase.clocks.is_above_tolerance);
    keys.detail("clocks_through_runner", &mut phase.clocks.is_through_runner);
    keys.proof("end_to_end_own_only", &mut phase.clocks.has_own_latencies_only);
    keys.detail("left_out", &mut phase.is_left_out);
    keys.detail("ranks", &mut phase.ranks);
    keys.proof("breakdowns", &mut phase.breakdowns);
    keys.detail("sizes", &mut phase.sizes);
    keys.detail("silence", &mut phase.silence);
    keys.detail("timeline", &mut phase.timeline);
}

/// Each reason has a key of its own, with its count.
fn rejection_keys(trial: &mut Trial, keys: &mut Keys<'_>) {
    const PREFIX: &str = "rejected: ";
    for reason in keys.after(PREFIX) {
        trial.add_rejections(reason, 0);
    }
    for (reason, count) in &mut trial.rejections {
        keys.detail(&format!("{PREFIX}{reason}"), count);
    }
    trial.rejections.retain(|(_, count)| *count > 0);
}

/// Each sentence is a key, with its kind.
fn violation_keys(trial: &mut Trial, keys: &mut Keys<'_>) {
    let mut kinds: Vec<ViolationKind> = Vec::new();
    let sentences = &trial.delivery.violations;
    for (index, sentence) in sentences.iter().enumerate() {
        // Two shards may have said the same.
        let earlier = sentences[..index].iter().position(|known| known == sentence).map(|at| kinds[at]);
        let mut kind = trial.violation_kinds.get(index).copied().or(earlier);
        keys.detail(&format!("violation: {sentence}"), &mut kind);
        kinds.push(kind.unwrap_or_else(|| violation_kind(sentence)));
    }
    trial.violation_kinds = kinds;
}

/// The kind of a violation in a record of 0.1.3 or earlier. These are the words of those releases, not today's.
fn violation_kind(sentence: &str) -> ViolationKind {
    const ENDINGS: [(&str, ViolationKind); 7] = [
        ("acknowledged messages were never received", ViolationKind::Lost),
        ("another group received them", ViolationKind::Lost),
        ("held different messages for different reads", ViolationKind::Diverged),
        ("arrived more than once", ViolationKind::Duplicated),
        ("arrived after a later one of their key", ViolationKind::Reordered),
        ("arrived altered", ViolationKind::Altered),
        ("arrived although they had been refused", ViolationKind::Resurrected),
    ];
    let known = ENDINGS.into_iter().find(|(ending, _)| sentence.ends_with(ending));
    known.map_or(ViolationKind::Other, |(_, kind)| kind)
}

pub(super) fn decode(stored: record::Trial, unreadable: &mut Unreadable) -> Trial {
    let record::Trial { index, position, mut phases, delivery, resources, faults, series, backlog, deaths } =
        stored;
    let faults = faults.into_iter().map(Fault::from).collect();
    let mut trial = Trial { index, position, faults, series, backlog, deaths, ..Trial::new(delivery) };
    // Any phase may have them, since merged shards may have ended in different ones.
    let maps = phases.iter_mut().map(|phase| &mut phase.extra).collect();
    trial_keys(&mut trial, &mut Keys::Read(maps, unreadable));
    trial.resources = resources::decode(resources, &trial.not_measured);
    trial.phases = phases.into_iter().map(|phase| decode_phase(phase, unreadable)).collect();
    trial
}

impl From<record::Trial> for Trial {
    fn from(stored: record::Trial) -> Self {
        decode(stored, &mut Unreadable::default())
    }
}

impl From<Trial> for record::Trial {
    fn from(mut trial: Trial) -> Self {
        let mut phases: Vec<record::Phase> = trial.phases.drain(..).map(Into::into).collect();
        let resources = resources::encode(trial.resources, &mut trial.not_measured);
        if let Some(last) = phases.last_mut() {
            trial_keys(&mut trial, &mut Keys::Write(&mut last.extra));
        }
        let Trial { index, position, delivery, faults, series, backlog, deaths, .. } = trial;
        let faults = faults.into_iter().map(Into::into).collect();
        Self { index, position, phases, delivery, resources, faults, series, backlog, deaths }
    }
}

fn decode_phase(mut stored: record::Phase, unreadable: &mut Unreadable) -> Phase {
    let mut phase = Phase {
        name: stored.name,
        model: stored.model,
        measured: stored.measured,
        start_s: stored.start_s,
        end_s: stored.end_s,
        offered_per_s: stored.offered_per_s,
        achieved_per_s: stored.achieved_per_s,
        received_per_s: stored.received_per_s,
        errors: stored.errors,
        unknown: stored.unknown,
        load_verdict: stored.load_verdict,
        in_flight: stored.in_flight,
        response_us: stored.response_us,
        service_us: stored.service_us,
        schedule_lag_us: stored.schedule_lag_us,
        end_to_end_us: stored.end_to_end_us,
        ..Phase::default()
    };
    phase_keys(&mut phase, &mut Keys::Read(vec![&mut stored.extra], unreadable));
    phase.other_keys = OtherKeys(stored.extra);
    phase
}

impl From<record::Phase> for Phase {
    fn from(stored: record::Phase) -> Self {
        decode_phase(stored, &mut Unreadable::default())
    }
}

impl From<Phase> for record::Phase {
    fn from(mut phase: Phase) -> Self {
        let mut extra = std::mem::take(&mut phase.other_keys.0);
        phase_keys(&mut phase, &mut Keys::Write(&mut extra));
        Self {
            name: phase.name,
            model: phase.model,
            measured: phase.measured,
            start_s: phase.start_s,
            end_s: phase.end_s,
            offered_per_s: phase.offered_per_s,
            achieved_per_s: phase.achieved_per_s,
            received_per_s: phase.received_per_s,
            errors: phase.errors,
            unknown: phase.unknown,
            load_verdict: phase.load_verdict,
            in_flight: phase.in_flight,
            response_us: phase.response_us,
            service_us: phase.service_us,
            schedule_lag_us: phase.schedule_lag_us,
            end_to_end_us: phase.end_to_end_us,
            extra,
        }
    }
}

impl From<record::Fault> for Fault {
    fn from(record::Fault { kind, target, start_s, end_s }: record::Fault) -> Self {
        // A test may give its own fault the name of one of ours.
        let known =
            FaultKind::KNOWN.into_iter().find(|known| known.name() == kind && target != Fault::OWN_TARGET);
        let with_role = target.strip_suffix(')').and_then(|rest| rest.rsplit_once(" ("));
        let victim = match with_role {
            Some((names, role))
                if ["leader", "follower", "minority", "majority", "random"].contains(&role) =>
            {
                Victim::Servers { names: names.to_owned(), role: Some(role.to_owned()) }
            }
            _ if target == Victim::Client.to_string() => Victim::Client,
            _ => Victim::Servers { names: target, role: None },
        };
        Self { kind: known.unwrap_or(FaultKind::Other(kind)), victim, start_s, end_s }
    }
}

impl From<Fault> for record::Fault {
    fn from(Fault { kind, victim, start_s, end_s }: Fault) -> Self {
        Self { kind: kind.name().to_owned(), target: victim.to_string(), start_s, end_s }
    }
}

impl record::Trial {
    pub fn decode(&self) -> Trial {
        self.clone().into()
    }

    /// Decodes it with a phase that the caller has chosen, which need not be one of its own.
    pub fn decode_with(&self, phase: &record::Phase) -> (Trial, Phase) {
        let trial = self.decode();
        let own = self.phases.iter().position(|known| known == phase);
        let phase = own.map_or_else(|| phase.clone().into(), |index| trial.phases[index].clone());
        (trial, phase)
    }

    /// Changes it as a typed trial.
    pub fn edit(&mut self, change: impl FnOnce(&mut Trial)) {
        let mut trial = self.decode();
        change(&mut trial);
        *self = trial.into();
    }

    /// What the trial proves.
    pub fn outcome(&self) -> Outcome {
        self.decode().outcome()
    }

    /// Records why the trial proves nothing. A violation still counts.
    pub fn set_not_verified(&mut self, cause: impl Into<String>) {
        self.edit(|trial| trial.add_fact(crate::Fact::Unproven(cause.into())));
    }

    /// Acknowledged messages that did not arrive and are not proven lost, summed over groups.
    pub fn not_received(&self) -> u64 {
        self.decode().not_received
    }
}

impl record::Phase {
    pub fn decode(&self) -> Phase {
        self.clone().into()
    }

    /// Changes it as a typed phase.
    pub fn edit(&mut self, change: impl FnOnce(&mut Phase)) {
        let mut phase = self.decode();
        change(&mut phase);
        *self = phase.into();
    }

    /// Whether the machine was disturbed during the phase; false if that was not measured.
    pub fn is_disturbed(&self) -> bool {
        self.decode().is_disturbed()
    }

    /// Whether the figures leave the phase out, because it was disturbed and enough others were calm.
    pub fn is_left_out(&self) -> bool {
        self.decode().is_left_out
    }
}
