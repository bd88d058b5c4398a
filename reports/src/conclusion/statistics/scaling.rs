//! How throughput grows with the number of processors, and the fit of the universal scalability law to it.
//!
//! Subjects of one backend that differ in their `processors` setting form one series. The law (Gunther) has three
//! parameters: the throughput of one processor, the serial share of the work (contention), and the cost of keeping each
//! pair consistent (coherency):
//!
//! `X(n) = one · n / (1 + contention · (n − 1) + coherency · n · (n − 1))`
//!
//! `n / X(n)` is linear in the coefficients, so least squares finds them. Contention and coherency must not be
//! negative, so the best fit that meets this constraint wins. A fit needs at least three processor counts.

use queuebench_model::{FULL_SHARE, Metric, Subject, Trial};

use super::is_decided;
use crate::{
    record::{Comparison, ComparisonVerdict},
    run::{Run, Tuning, WarningCode},
    text::distinct,
};

/// One backend over several counts of processors.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Scaling {
    /// The backend.
    pub(crate) backend: String,
    /// The phase that shows the highest rate.
    pub(crate) phase: String,
    /// Sorted by processor count.
    pub(crate) points: Vec<Point>,
    /// `None` with fewer than three counts.
    pub(crate) law: Option<Law>,
    pub(crate) cores: u32,
    /// Other programs used the cores too, so our CPU usage does not reveal the bottleneck.
    pub(crate) disturbed: bool,
    pub(crate) gain: Gain,
}

/// What the trials show of the best count of processors against the lowest.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Gain {
    /// The lowest count is the best.
    None,
    Alike,
    NotDecided,
    /// The ratio of their throughputs. With too few trials for a verdict, it is only that of a first look.
    Times(f64),
}

/// What holds the throughput back at the best count, with the cores that are busy there.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Limit {
    Machine(f64),
    Elsewhere(f64),
    Disturbed,
    NotSampled,
}

impl Scaling {
    /// The point with the highest throughput.
    pub(crate) fn best(&self) -> Option<&Point> {
        best(&self.points)
    }

    pub(crate) fn limit(&self) -> Limit {
        match self.best().and_then(|best| best.cores_used) {
            Some(used) if used >= FULL_SHARE * f64::from(self.cores.max(1)) => Limit::Machine(used),
            Some(_) if self.disturbed => Limit::Disturbed,
            Some(used) => Limit::Elsewhere(used),
            None => Limit::NotSampled,
        }
    }

    /// The law, if the points could have refuted it. Its three parameters fit any three.
    pub(crate) fn tested_law(&self) -> Option<Law> {
        self.law.filter(|_| self.points.len() > 3)
    }

    /// The count at which that law peaks, unless it lies far beyond the measured ones.
    pub(crate) fn peak_count(&self) -> Option<f64> {
        let measured = f64::from(self.points.last()?.processors);
        self.tested_law()?.best_count().filter(|count| *count <= 2.0 * measured)
    }
}

fn best(points: &[Point]) -> Option<&Point> {
    points.iter().max_by(|a, b| a.per_s.total_cmp(&b.per_s))
}

fn gain(comparisons: &[Comparison], phase: &str, points: &[Point]) -> Gain {
    let Some((first, best)) = points.first().zip(best(points)).filter(|(first, best)| first != best) else {
        return Gain::None;
    };
    let is_of_pair = |it: &&Comparison| {
        let has_both = [first, best].iter().all(|point| point.subject == it.a || point.subject == it.b);
        has_both && it.phase == phase && it.metric == Metric::Throughput.key()
    };
    match comparisons.iter().find(is_of_pair).filter(|it| it.verdict == ComparisonVerdict::Same) {
        Some(same) if is_decided(same.ci95, same.verdict) => Gain::Alike,
        Some(_) => Gain::NotDecided,
        None => Gain::Times(best.per_s / first.per_s),
    }
}

/// The measurement at one processor count.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Point {
    pub(crate) subject: String,
    pub(crate) processors: u32,
    pub(crate) per_s: f64,
    pub(crate) p95_us: Option<f64>,
    /// CPU of the services, their broker and the load generator together.
    pub(crate) cores_used: Option<f64>,
}

/// The fitted law.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Law {
    /// Throughput of one processor.
    pub(crate) one_per_s: f64,
    /// Serial share of the work.
    pub(crate) contention: f64,
    /// Cost of keeping each pair of processors consistent.
    pub(crate) coherency: f64,
}

/// Every backend of the run that was measured with at least two counts of processors.
pub(crate) fn scalings(run: &Run, phase: &str) -> Vec<Scaling> {
    let backends = distinct(run.subjects.iter().map(|subject| &subject.backend));
    let disturbed = run
        .warnings
        .iter()
        .any(|warning| warning.is(WarningCode::MachineBusy) || warning.is(WarningCode::CpuStolen));
    backends
        .into_iter()
        .filter_map(|backend| {
            let subjects = run.subjects.iter().filter(|subject| subject.backend == backend);
            let mut points: Vec<Point> = subjects.filter_map(|subject| point(subject, phase)).collect();
            points.sort_by_key(|point| point.processors);
            let counts_differ = points.is_sorted_by(|a, b| a.processors < b.processors);
            (counts_differ && points.len() >= 2).then(|| Scaling {
                backend: backend.to_owned(),
                phase: phase.to_owned(),
                law: Law::fit(&points.iter().map(|p| (p.processors, p.per_s)).collect::<Vec<_>>()),
                gain: gain(&run.comparisons, phase, &points),
                points,
                cores: run.environment.cores,
                disturbed,
            })
        })
        .collect()
}

fn point(subject: &Subject, phase: &str) -> Option<Point> {
    let processors = Tuning::from_subject(subject).processors?;

    let mut used: Vec<f64> =
        subject.trials.iter().filter_map(|trial| cores_used(trial, phase)).filter(|u| *u > 0.0).collect();
    used.sort_by(f64::total_cmp);
    Some(Point {
        subject: subject.name.clone(),
        processors,
        per_s: subject.median(phase, Metric::Throughput)?,
        p95_us: subject.median(phase, Metric::ResponseP95),
        cores_used: used.get(used.len() / 2).copied(),
    })
}

/// The mean over the windows that lie within the phase.
fn cores_used(trial: &Trial, phase: &str) -> Option<f64> {
    let phase = trial.phase(phase)?;
    let harness = trial.resources.harness.cpu_s? / trial.phases.last()?.end_s.max(1e-9);
    let used: Vec<f64> = trial
        .windows_within(phase)
        .filter_map(|window| Some(window.subject_cpu_cores? + window.harness_cpu_cores.unwrap_or(harness)))
        .collect();
    (!used.is_empty()).then(|| used.iter().sum::<f64>() / used.len() as f64)
}

impl Law {
    /// The best fit to (processors, rate) with non-negative costs; `None` below three points.
    pub(crate) fn fit(points: &[(u32, f64)]) -> Option<Self> {
        if points.len() < 3 || points.iter().any(|(count, per_s)| *count == 0 || *per_s <= 0.0) {
            return None;
        }
        // Which of contention and coherency may be non-zero.
        let candidates = [[true, true], [true, false], [false, true], [false, false]];
        candidates
            .into_iter()
            .filter_map(|free| Self::fit_with(points, free))
            .min_by(|a, b| a.misfit(points).total_cmp(&b.misfit(points)))
    }

    fn fit_with(points: &[(u32, f64)], [contention, coherency]: [bool; 2]) -> Option<Self> {
        // The columns of one, contention and coherency that are in use.
        let row = |n: f64| -> Vec<f64> {
            let terms = [(true, 1.0), (contention, n - 1.0), (coherency, n * (n - 1.0))];
            terms.into_iter().filter(|(used, _)| *used).map(|(_, term)| term).collect()
        };
        let size = row(1.0).len();
        // Normal equations of n / X = Σ coefficient · column, relative to n / X.
        let mut matrix = vec![vec![0.0; size + 1]; size];
        for &(count, per_s) in points {
            let n = f64::from(count);
            let row: Vec<f64> = row(n).into_iter().map(|term| term * per_s / n).collect();
            for (line, a) in matrix.iter_mut().zip(&row) {
                for (cell, b) in line.iter_mut().zip(&row) {
                    *cell += a * b;
                }
                line[size] += a;
            }
        }
        let solved = solve(matrix)?;
        let mut rest = solved.iter().skip(1).map(|coefficient| coefficient / solved[0]);
        let law = Self {
            one_per_s: 1.0 / solved[0],
            contention: if contention { rest.next()? } else { 0.0 },
            coherency: if coherency { rest.next()? } else { 0.0 },
        };
        (law.one_per_s > 0.0 && law.contention >= 0.0 && law.coherency >= 0.0).then_some(law)
    }

    fn misfit(&self, points: &[(u32, f64)]) -> f64 {
        points.iter().map(|(count, per_s)| (self.at(f64::from(*count)) / per_s - 1.0).powi(2)).sum()
    }

    /// The throughput that the law predicts for `n` processors.
    pub(crate) fn at(&self, n: f64) -> f64 {
        self.one_per_s * n / (1.0 + self.contention * (n - 1.0) + self.coherency * n * (n - 1.0))
    }

    /// The processor count at which throughput peaks; `None` if it never declines.
    pub(crate) fn best_count(&self) -> Option<f64> {
        (self.coherency > 1e-9).then(|| ((1.0 - self.contention).max(0.0) / self.coherency).sqrt().max(1.0))
    }
}

/// Gaussian elimination with partial pivoting; the last column is the right-hand side.
fn solve(mut matrix: Vec<Vec<f64>>) -> Option<Vec<f64>> {
    let size = matrix.len();
    for column in 0..size {
        let pivot =
            (column..size).max_by(|a, b| matrix[*a][column].abs().total_cmp(&matrix[*b][column].abs()))?;
        matrix.swap(column, pivot);
        if matrix[column][column].abs() < 1e-12 {
            return None;
        }
        let pivot = matrix[column].clone();
        for (row, line) in matrix.iter_mut().enumerate() {
            if row != column {
                let factor = line[column] / pivot[column];
                for (cell, above) in line.iter_mut().zip(&pivot) {
                    *cell -= factor * above;
                }
            }
        }
    }
    Some((0..size).map(|row| matrix[row][size] / matrix[row][row]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn curve(law: &Law) -> Vec<(u32, f64)> {
        [1, 2, 4, 8, 16].map(|count| (count, law.at(f64::from(count)))).to_vec()
    }

    #[test]
    fn the_fit_recovers_the_generating_parameters() {
        let law = Law { one_per_s: 2_000.0, contention: 0.08, coherency: 0.004 };
        let found = Law::fit(&curve(&law)).unwrap();
        assert!((found.one_per_s - 2_000.0).abs() < 1e-3, "{found:?}");
        assert!(
            (found.contention - 0.08).abs() < 1e-9 && (found.coherency - 0.004).abs() < 1e-9,
            "{found:?}"
        );
        // √(0.92 / 0.004)
        assert!((found.best_count().unwrap() - 15.166).abs() < 1e-2);
    }

    #[test]
    fn growth_without_bound_has_no_costs_and_a_flat_line_is_all_contention() {
        let linear: Vec<_> = [1, 2, 4, 8].map(|count| (count, 100.0 * f64::from(count))).to_vec();
        let found = Law::fit(&linear).unwrap();
        assert!(found.contention.abs() < 1e-9 && found.coherency.abs() < 1e-9, "{found:?}");
        // Superlinear growth must not give negative costs.
        let above: Vec<_> = [1, 2, 4, 8].map(|count| (count, 100.0 * f64::from(count).powf(1.2))).to_vec();
        let found = Law::fit(&above).unwrap();
        assert_eq!((found.contention, found.coherency), (0.0, 0.0));
        let flat: Vec<_> = [1, 2, 4, 8].map(|count| (count, 500.0)).to_vec();
        let found = Law::fit(&flat).unwrap();
        assert!((found.contention - 1.0).abs() < 1e-6 && found.coherency < 1e-6, "{found:?}");
        assert_eq!(Law::fit(&[(1, 1.0), (2, 2.0)]), None);
    }

    #[test]
    fn a_backend_has_one_curve_for_any_order_of_subjects() {
        let (mut run, _) = crate::sample::run();
        for (subject, (backend, processors)) in run.subjects.iter_mut().zip([("a", 1), ("b", 1), ("a", 2)]) {
            subject.backend = backend.to_owned();
            subject.settings.insert("processors".to_owned(), processors.into());
        }
        let backends: Vec<String> = crate::conclusion::Concluded::of_record(&run)
            .scalings()
            .into_iter()
            .map(|scaling| scaling.backend)
            .collect();
        assert_eq!(backends, ["a"]);
    }

    #[test]
    fn words_fit_the_figures() {
        let scaling = |rates: [f64; 2], ci95, disturbed| {
            let point = |(processors, per_s)| Point {
                subject: format!("x{processors}"),
                processors,
                per_s,
                p95_us: None,
                cores_used: Some(0.9),
            };
            let points: Vec<_> = [1, 2].into_iter().zip(rates).map(point).collect();
            let (backend, phase) = ("nats".to_owned(), "full".to_owned());
            let comparison = Comparison {
                metric: Metric::Throughput.key().into_owned(),
                phase: phase.clone(),
                a: "x2".to_owned(),
                b: "x1".to_owned(),
                ratio: rates[1] / rates[0],
                ci95: Some(ci95),
                verdict: if ci95[0] > 1.0 { ComparisonVerdict::Better } else { ComparisonVerdict::Same },
            };
            let gain = gain(&[comparison], &phase, &points);
            Scaling { backend, phase, points, law: None, cores: 4, disturbed, gain }.words()
        };
        for (rates, ci95, disturbed, wants) in [
            (
                [1_700.0, 1_600.0],
                [0.9, 1.0],
                false,
                "nats: throughput does not rise above that of 1 processor. The machine's 4",
            ),
            (
                [1_700.0, 2_500.0],
                [0.7, 3.0],
                false,
                "nats: the trials do not decide whether 2 processors carry more",
            ),
            (
                [1_700.0, 1_800.0],
                [0.99, 1.08],
                false,
                "nats: 2 processors carry hardly more than 1 processor.",
            ),
            (
                [1_700.0, 3_400.0],
                [1.9, 2.1],
                true,
                "nats: 2 processors carry 2.0 times what 1 processor does. The bottleneck is unknown",
            ),
        ] {
            let words = scaling(rates, ci95, disturbed);
            assert!(words.starts_with(wants), "wanted {wants:?}: {words}");
        }
    }

    #[test]
    fn noise_moves_the_curve_a_little() {
        let law = Law { one_per_s: 1_000.0, contention: 0.2, coherency: 0.01 };
        let noisy: Vec<_> = curve(&law)
            .into_iter()
            .zip([1.02, 0.98, 1.01, 0.99, 1.0])
            .map(|((n, x), f)| (n, x * f))
            .collect();
        let found = Law::fit(&noisy).unwrap();
        for (count, per_s) in curve(&law) {
            assert!((found.at(f64::from(count)) / per_s - 1.0).abs() < 0.04, "{count}: {found:?}");
        }
    }
}
