//! Estimates a subject's limit from the trials that held and those that failed.
//!
//! Near its limit a subject sometimes holds and sometimes fails, and a disturbance can fail any trial. So no single
//! trial decides. Every rate within the bounds has a probability of being the limit, and each trial updates all of
//! these by Bayes' rule.

/// Relative distance between two candidate rates.
const STEP: f64 = 0.004;
/// Hypotheses for how much the limit varies from trial to trial, as shares of it. The estimate weighs all three.
const SPREADS: [f64; 3] = [0.005, 0.02, 0.05];
/// The share of trials that fail for an unrelated reason.
const DISTURBED: f64 = 0.04;
/// The share of trials above the limit that hold anyway.
const LUCKY: f64 = 0.01;

/// The probability distribution of a limit.
#[derive(Clone, Debug)]
pub(super) struct Limit {
    /// Logarithm of the first candidate.
    from: f64,
    /// Probability of each candidate under each of the `SPREADS`.
    weights: [Vec<f64>; SPREADS.len()],
}

impl Limit {
    /// A log-uniform prior between two positive rates.
    pub(super) fn between(low: f64, high: f64) -> Self {
        let from = low.ln() - STEP;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a few thousand candidates"
        )]
        let count = ((high.ln() - from) / STEP).ceil().max(1.0) as usize + 1;
        Self { from, weights: std::array::from_fn(|_| vec![1.0; count]) }
    }

    /// Updates the distribution with the result of one trial.
    pub(super) fn tell(&mut self, rate: f64, held: bool) {
        let log_rate = rate.ln();
        let mut sum = 0.0;
        for (weights, spread) in self.weights.iter_mut().zip(SPREADS) {
            for (weight, candidate) in weights.iter_mut().zip(0_u32..) {
                let log_limit = self.from + f64::from(candidate) * STEP;
                let chance = chance_to_hold(log_limit - log_rate, spread);
                *weight *= if held { chance } else { 1.0 - chance };
                sum += *weight;
            }
        }
        // Normalize, or the products of many small numbers would underflow.
        for weight in self.weights.iter_mut().flatten() {
            *weight /= sum;
        }
    }

    /// The rate below which the limit lies with this probability.
    pub(super) fn quantile(&self, probability: f64) -> f64 {
        let wanted_weight = probability * self.weights.iter().flatten().sum::<f64>();
        let last = self.weights[0].len() - 1;
        let mut candidate = 0;
        let mut weight_so_far = self.weight_of(0);
        while weight_so_far < wanted_weight && candidate < last {
            candidate += 1;
            weight_so_far += self.weight_of(candidate);
        }
        #[expect(clippy::cast_precision_loss, reason = "a few thousand candidates")]
        let log_rate = self.from + candidate as f64 * STEP;
        log_rate.exp()
    }

    /// The weight of the candidate with this index, under all spreads together.
    fn weight_of(&self, candidate: usize) -> f64 {
        self.weights.iter().map(|weights| weights[candidate]).sum()
    }

    /// The interval that contains the limit with a probability of 95 %.
    pub(super) fn interval95(&self) -> [f64; 2] {
        [self.quantile(0.025), self.quantile(0.975)]
    }
}

/// The probability that a trial holds. `margin` is the logarithm of the limit divided by the trial's rate.
fn chance_to_hold(margin: f64, spread: f64) -> f64 {
    // The logistic curve that is nearest to the normal one.
    let undisturbed = 1.0 / (1.0 + (-1.7 * margin / spread).exp());
    LUCKY + (1.0 - LUCKY - DISTURBED) * undisturbed
}
