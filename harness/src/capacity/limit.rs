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
        let rate = rate.ln();
        let from = self.from;
        let mut sum = 0.0;
        for (weights, spread) in self.weights.iter_mut().zip(SPREADS) {
            for (weight, candidate) in weights.iter_mut().zip(0_u32..) {
                let above = from + f64::from(candidate) * STEP - rate;
                // The logistic curve that is nearest to the normal one.
                let holds = 1.0 / (1.0 + (-1.7 * above / spread).exp());
                let holds = LUCKY + (1.0 - LUCKY - DISTURBED) * holds;
                *weight *= if held { holds } else { 1.0 - holds };
                sum += *weight;
            }
        }
        // Normalize, or the products of many small numbers would underflow.
        self.weights.iter_mut().flatten().for_each(|weight| *weight /= sum);
    }

    /// The rate below which the limit lies with this probability.
    pub(super) fn quantile(&self, probability: f64) -> f64 {
        let sum: f64 = self.weights.iter().flatten().sum();
        let mut below = 0.0;
        let count = self.weights[0].len();
        let at = (0..count).find(|at| {
            below += self.weights.iter().map(|weights| weights[*at]).sum::<f64>();
            below >= probability * sum
        });
        #[expect(clippy::cast_precision_loss, reason = "a few thousand candidates")]
        let at = at.unwrap_or(count - 1) as f64;
        (self.from + at * STEP).exp()
    }

    /// The interval that contains the limit with a probability of 95 %.
    pub(super) fn interval95(&self) -> [f64; 2] {
        [self.quantile(0.025), self.quantile(0.975)]
    }
}
