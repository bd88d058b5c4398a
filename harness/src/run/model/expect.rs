//! The right answer to a case. It follows from the truth and from where the mishap struck, and uses none of the judge's
//! code.

use queuebench_model::{Delivery, Stage, TRIALS_MIN, Verdict};
use queuebench_reports::answer::answer;
use queuebench_reports::conclusion::SubjectConclusion;

use super::case::{Case, FOR_EVER, Gate, Harm, Load, Mode, RATE, RATE_OF_50_MIB, Truth};
use super::testbed::Tried;
use super::{Findings, Played};

/// One subject at one point.
struct Expected<'c> {
    case: &'c Case,
    truth: &'c Truth,
    rate_per_s: f64,
    tried: Vec<&'c Tried>,
}

pub(super) fn check(case: &Case, played: &Played, found: &mut Findings) {
    let is_interrupted = played.tried.iter().any(|it| it.had(Harm::CtrlC));
    let mut all = Vec::new();
    for (point, (run, conclusion)) in played.points().into_iter().enumerate() {
        let answer = answer(run);
        found.require(conclusion.subjects.len() == case.subjects.len(), "a missing subject", &run.skipped);
        for (truth, told) in case.subjects.iter().zip(&conclusion.subjects) {
            let tried =
                played.tried.iter().filter(|it| (it.subject, it.point) == (truth.name, point)).collect();
            let expected = Expected { case, truth, rate_per_s: RATE * (point + 1) as f64, tried };
            expected.check_counts(told, found);
            expected.check_verdict(told, is_interrupted, found);
            expected.check_rate(told, is_interrupted, found);
            if !is_interrupted && expected.is_unharmed() {
                expected.check_words(&answer.headline, &answer.details.join(" "), found);
            }
            all.push(expected);
        }
    }
    let is_cut = is_interrupted || all.iter().any(Expected::is_cut);
    let gate = played.report.run.verdicts.gate.as_deref();
    let passes = all.iter().all(Expected::passes_gate);
    if case.gate.is_some() && !is_cut {
        let kind = if passes { "a gate fails falsely" } else { "a gate passes falsely" };
        found.require(gate == Some(if passes { "passed" } else { "failed" }), kind, &played.report.run.gates);
    } else if matches!(case.gate, Some(Gate::NoneLost | Gate::NoneDuplicated | Gate::NoneRejected)) {
        found.require((gate == Some("failed")) != passes, "a cut changes a gate", gate);
        found.require(
            gate != Some("passed") || !all.iter().any(Expected::is_cut),
            "a gate passes on a cut load",
            gate,
        );
    }
    let has = |wanted: [Verdict; 2]| all.iter().filter_map(Expected::verdict).any(|it| wanted.contains(&it));
    let is_unmet = has([Verdict::Missed, Verdict::NotJudged])
        && (case.mode == Mode::Capacity
            || !has([Verdict::Met, Verdict::CutShort]) && played.tried.iter().any(|it| !it.had(Harm::Crash)));
    let codes = [
        (is_interrupted, 130),
        (all.iter().any(Expected::is_broken), 4),
        ((gate == Some("failed") || is_unmet) && played.tried.iter().any(|it| !it.had(Harm::Crash)), 3),
        (is_cut || all.iter().any(Expected::is_unverified), 1),
    ];
    let code = codes.into_iter().find(|(applies, _)| *applies).map_or(0, |(_, code)| code);
    found.require(played.exit_code() == code, "a wrong exit code", (played.exit_code(), "for", code));
}

/// Without those at a rate that the run only tried out.
pub(super) fn counted_rejections(case: &Case, tried: &Tried) -> u64 {
    match (tried.stage, case.mode) {
        (Stage::Probes, _) => 0,
        (Stage::Holds, Mode::Capacity) if tried.earlier < 3 => 0,
        (Stage::Holds, Mode::Headroom) if tried.rate_per_s > Some(RATE) => 0,
        _ => tried.delivery.rejected,
    }
}

impl Expected<'_> {
    fn is_unharmed(&self) -> bool {
        self.tried.iter().all(|tried| tried.harms.is_empty())
    }

    /// Whether a harm struck and counts. A search for headroom only limits the headroom, unless it crashes or breaks a
    /// promise.
    fn suffered(&self, harm: Harm) -> bool {
        let always_counts = harm == Harm::Crash || harm == Harm::Loss && !self.truth.may_lose;
        let is_above_the_load =
            |tried: &Tried| (tried.stage, self.case.mode) == (Stage::Probes, Mode::Headroom);
        self.tried.iter().any(|tried| tried.had(harm) && (always_counts || !is_above_the_load(tried)))
    }

    fn is_broken(&self) -> bool {
        self.suffered(Harm::Loss) && !self.truth.may_lose
    }

    fn is_unverified(&self) -> bool {
        self.suffered(Harm::Crash) || self.suffered(Harm::Unreadable)
    }

    fn is_cut(&self) -> bool {
        self.suffered(Harm::FullMachine)
            || self.tried.iter().any(|tried| tried.had(Harm::CtrlC) && tried.stage != Stage::Probes)
    }

    /// The highest constant rate that meets the objective with this share of the capacity.
    fn limit_per_s(&self, share: f64) -> f64 {
        let workers = if self.case.load == Load::Join { 400.0 } else { f64::MAX };
        let memory = if self.case.limits_memory { RATE_OF_50_MIB } else { f64::MAX };
        (self.truth.capacity_per_s * share).min(workers).min(memory)
    }

    fn meets_briefly(&self) -> bool {
        let (is_near, limit) = (self.truth.round_trip_ms < 100.0, self.limit_per_s(1.0));
        match self.case.load {
            _ if self.case.mode == Mode::Capacity => is_near,
            Load::Steps => limit > RATE,
            Load::Outage => limit > RATE && self.truth.outage_s < 3,
            Load::Burst => is_near && limit > 3.0 * RATE,
            Load::Steady | Load::OneSecond | Load::Join | Load::Pauses(_) | Load::Closed => {
                is_near && limit > self.rate_per_s
            }
        }
    }

    fn lasts(&self) -> bool {
        match self.case.mode {
            _ if !self.case.has_hold() => true,
            // The lowest hold has a quarter of the capacity.
            Mode::Capacity => self.truth.lasting_share > 0.25,
            _ => self.limit_per_s(self.truth.lasting_share) > self.rate_per_s,
        }
    }

    /// The verdict of a run that is not interrupted.
    fn verdict(&self) -> Option<Verdict> {
        let has_result = self.tried.iter().any(|it| !it.had(Harm::Crash));
        let was_held = self.tried.iter().any(|it| it.stage == Stage::Holds && !it.had(Harm::Crash));
        // No neighbour excuses a limit below the fastest message.
        let is_too_far = self.truth.round_trip_ms > 100.0 && self.case.load != Load::Steps;
        // Nor does it excuse a p99 that falls on a refused message.
        let beside_neighbour = self.tried.iter().rfind(|tried| tried.had(Harm::Neighbour));
        let refuses_beside_neighbour = beside_neighbour.is_some_and(|tried| tried.worst_refused_share > 0.01);
        self.case.is_judged().then(|| match () {
            _ if self.suffered(Harm::Loss) || self.suffered(Harm::Rejections) => Verdict::Missed,
            _ if self.suffered(Harm::FullMachine) => Verdict::CutShort,
            _ if self.suffered(Harm::Neighbour) && !is_too_far && !refuses_beside_neighbour => {
                Verdict::NotJudged
            }
            _ if has_result && !self.meets_briefly() => Verdict::Missed,
            _ if was_held && !self.lasts() => Verdict::Missed,
            _ if self.is_unverified() => Verdict::NotJudged,
            _ if self.lasts() => Verdict::Met,
            _ => Verdict::Missed,
        })
    }

    fn sum(&self, count: impl Fn(&Tried) -> u64) -> u64 {
        self.tried.iter().filter(|it| !it.had(Harm::Crash)).copied().map(count).sum()
    }

    fn rejected(&self) -> u64 {
        self.sum(|tried| counted_rejections(self.case, tried))
    }

    /// Whether a trial at the user's own rate refused so much that its p95 is that of a refused message.
    fn refuses_own_load(&self) -> bool {
        let is_own = |tried: &&&Tried| match (tried.stage, self.case.mode) {
            (Stage::Probes, _) | (Stage::Holds, Mode::Capacity) => false,
            (Stage::Holds, Mode::Headroom) => tried.rate_per_s <= Some(RATE),
            _ => true,
        };
        // What a subject refuses around a fault of the profile is planned.
        let has_fault = |tried: &Tried| (self.case.load, tried.stage) == (Load::Outage, Stage::Rounds);
        let mut own =
            self.tried.iter().filter(is_own).filter(|tried| !tried.had(Harm::Crash) && !has_fault(tried));
        own.any(|tried| tried.worst_refused_share > 0.05)
    }

    fn passes_gate(&self) -> bool {
        let rounds = || self.tried.iter().filter(|tried| tried.stage == Stage::Rounds);
        let crashed = rounds().filter(|tried| tried.had(Harm::Crash)).count();
        let has_most_results = self.sum(|_| 1) > 0 && (crashed == 0 || 2 * crashed < rounds().count());
        // A search that confirms no rate has too few trials for a gate against a baseline. So have three rounds of which
        // one crashed.
        let probes =
            || self.tried.iter().filter(|tried| tried.stage == Stage::Probes && !tried.had(Harm::Neighbour));
        let is_confirmed =
            |one: &Tried| probes().filter(|other| other.rate_per_s == one.rate_per_s).count() >= TRIALS_MIN;
        let has_few_trials = match self.case.mode {
            Mode::Capacity => !probes().any(|one| is_confirmed(one)),
            _ => rounds().count() - crashed < TRIALS_MIN,
        };
        self.case.gate.is_none_or(|gate| match gate {
            Gate::NoneLost => self.sum(|it| it.delivery.lost) == 0 && !self.is_unverified(),
            Gate::NoneDuplicated => self.sum(|it| it.delivery.duplicated) == 0 && !self.is_unverified(),
            Gate::NoneRejected => self.rejected() == 0 && !self.suffered(Harm::Crash),
            Gate::Latency(slower) => {
                has_most_results && !has_few_trials && slower < 1.5 && !self.refuses_own_load()
            }
            Gate::Outage => has_most_results && self.truth.outage_s != FOR_EVER,
        })
    }

    fn check_counts(&self, told: &SubjectConclusion, found: &mut Findings) {
        let sum = |count: fn(&Delivery) -> u64| self.sum(|it| count(&it.delivery));
        let real = [sum(|it| it.acknowledged), sum(|it| it.lost), sum(|it| it.duplicated), self.rejected()];
        let counted =
            [told.counts.acknowledged, told.counts.lost, told.counts.duplicated, told.counts.rejected];
        found.require(counted == real, "wrong counts", (counted, "for", real));
        let by_stage: u64 = told.stages.iter().map(|it| it.counts.rejected).sum();
        found.require(by_stage == sum(|it| it.rejected), "wrong counts", &told.stages);
    }

    fn check_verdict(&self, told: &SubjectConclusion, is_interrupted: bool, found: &mut Findings) {
        let (verdict, right) = (told.verdict, self.verdict());
        let kind = match verdict {
            Some(Verdict::Met) => "a false \"met\"",
            Some(Verdict::Missed) => "a false miss",
            _ => "no verdict, or the wrong kind of none",
        };
        let is_right = verdict == right || is_interrupted && verdict == Some(Verdict::CutShort);
        found.require(is_right, kind, (&told.name, verdict, "for", right, &told.reasons));
        let last_hold = self.tried.iter().rfind(|it| it.stage == Stage::Holds);
        let is_held = last_hold.is_some_and(|it| !it.had(Harm::CtrlC));
        found.require(
            verdict != Some(Verdict::Met) || is_held == self.case.has_hold(),
            "met without its hold",
            &told.holds,
        );
        let is_cut = told.cut_short.is_some();
        found.require(
            is_cut == self.is_cut() || is_cut && is_interrupted,
            "a cut is not told",
            &told.cut_short,
        );
    }

    fn check_rate(&self, told: &SubjectConclusion, is_interrupted: bool, found: &mut Findings) {
        let share = if self.case.has_hold() { self.truth.lasting_share } else { 1.0 };
        let (highest, limit) = (told.highest_per_s.unwrap_or_default(), self.limit_per_s(share));
        // Just above the limit, a short trial ends before its backlog shows.
        found.require(highest <= 1.05 * limit, "too high a rate", (highest, "for", limit));
        let least = match self.case.mode {
            _ if is_interrupted || !self.is_unharmed() || told.verdict != Some(Verdict::Met) => 0.0,
            // A rate that fails its hold is followed by a much lower one.
            Mode::Capacity => 0.5 * limit,
            Mode::Headroom if told.holds.len() > 1 => RATE,
            Mode::Headroom => 0.75 * limit.min(10.0 * RATE),
            _ => 0.0,
        };
        found.require(highest >= least, "too low a rate", (highest, "for", limit));
        let first = told.holds.first().filter(|it| it.verdict == Some(Verdict::Missed) && self.is_unharmed());
        let is_sound = first.is_none_or(|it| it.rate_per_s > Some(0.99 * limit));
        found.require(is_sound, "a hold fails at a rate that lasts", (first, limit));
    }

    fn check_words(&self, headline: &str, details: &str, found: &mut Findings) {
        let Truth { name, has_cycle, lasting_share, .. } = *self.truth;
        if self.case.load == Load::Closed {
            let all = [headline, details].join(" ");
            let drifts = all.contains(&format!("{name}'s delivered rate falls"));
            found.require(drifts == (has_cycle || lasting_share < 1.0), "wrong drift", all);
        }
        if self.verdict() != Some(Verdict::Missed)
            || self.case.mode == Mode::Capacity
            || self.case.subjects.len() > 1
        {
            return;
        }
        let is_near = self.truth.round_trip_ms < 100.0;
        let place = match self.case.load {
            _ if self.meets_briefly() => "in its soak test",
            Load::Burst if is_near && self.limit_per_s(1.0) > RATE => "in burst",
            Load::Burst => "in steady",
            _ => "misses",
        };
        // Memory suffices for the user's own rate. A refused message is slower than any limit.
        let misses_latency = self.case.load != Load::Outage;
        let is_right = headline.contains(place)
            && !headline.contains("50MiB")
            && headline.contains("p99 <") == misses_latency;
        found.require(is_right, "the headline names another miss", headline);
    }
}
