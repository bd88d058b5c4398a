//! Deploys a simulated service while its broker goes on.

use rand::{RngExt as _, SeedableRng as _};

use super::case::{Case, Health};
use crate::trial::simulation::outages::Checked;

/// Every other service has a deployment of 1 to 8 s.
pub(in crate::trial::simulation) fn check(seed: u64) -> Checked {
    let mut case = Case::draw(seed);
    let mut random = rand_pcg::Pcg64::seed_from_u64(!seed);
    let length_s = f64::from(case.length_s);
    let start_s = random.random_range(0.05..0.9) * length_s;
    let end_s = start_s + random.random_range(1.0..8.0);
    // A group that never acknowledges shows nothing that could stop.
    let shows_work = case.health != Health::NeverAcknowledges || case.results.is_some();
    case.deployment = (shows_work && random.random_bool(0.5)).then_some(start_s..end_s);

    let mut run = super::run(&case, &case.play());
    let step_s = case.step_s.filter(|_| case.results.is_none()).unwrap_or(0.0);
    let usual_s = case.work_s + step_s;
    Checked {
        found: std::mem::take(&mut run.subjects[0].trials[0].outages),
        is_clear: case.health != Health::Slow
            && end_s - start_s > 5.0 * usual_s
            && start_s > 1.0 + 6.0 * usual_s,
        truth: case.deployment.clone(),
        case: format!("{case:.2?}"),
    }
}
