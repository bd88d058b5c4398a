//! Picks a result that looks like most others. An error is a reply too, and only a person can tell it from a success.

use queuebench_queue::message::Message;
use xxhash_rust::xxh3::xxh3_64;

/// The first `FIRST` results are all examined, and after them only one in `STRIDE`.
const FIRST: u64 = 1_024;
const STRIDE: u64 = 61;

/// Boyer and Moore's majority vote. If most results have the same shape, the final candidate has that shape.
#[derive(Default)]
pub(super) struct Typical {
    count: u64,
    /// The number of its message, the result and its shape.
    candidate: Option<(u64, Message, u64)>,
    lead: u64,
}

impl Typical {
    /// Lets the result of the message `number` vote for its shape. After the first `FIRST` results, only one in
    /// `STRIDE` votes, with the weight of all that were skipped.
    pub(super) fn note(&mut self, number: u64, result: &Message) {
        self.count += 1;
        let weight = match self.count {
            ..=FIRST => 1,
            count if count.is_multiple_of(STRIDE) => STRIDE,
            _ => return,
        };
        let shape = shape_of(result);
        if self.candidate.as_ref().is_some_and(|(.., known)| *known == shape) {
            self.lead += weight;
        } else if self.lead >= weight {
            self.lead -= weight;
        } else {
            self.lead = weight - self.lead;
            self.candidate = Some((number, result.clone(), shape));
        }
    }

    /// Returns the number of the winning result's message, and that result; `None` if there was no result.
    pub(super) fn result(&self) -> Option<(u64, &Message)> {
        self.candidate.as_ref().map(|(number, result, _)| (*number, result))
    }
}

/// Hashes the shape of a result: the names of its headers and the words of its body, in any order. Words with a digit,
/// or of hexadecimal letters only, are left out, since they are likely ids, times or amounts.
fn shape_of(result: &Message) -> u64 {
    let words = result.payload.split(|byte| !byte.is_ascii_alphanumeric());
    let plain =
        words.filter(|word| !word.iter().any(u8::is_ascii_digit) && !word.iter().all(u8::is_ascii_hexdigit));
    let names = result.headers.iter().map(|(name, _)| &name[..]);
    plain.chain(names).fold(0_u64, |hash, word| hash.wrapping_add(xxh3_64(word)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_typical_result_is_one_of_the_majority_wherever_that_is() {
        for (count, errors, wanted) in
            [(100, 0..40, "amount"), (100, 60..100, "amount"), (9_000, 3_000..9_000, "error")]
        {
            let mut typical = Typical::default();
            for number in 0..count {
                let field = if errors.contains(&number) { "error" } else { "amount" };
                typical.note(number, &Message::new(format!(r#"{{"id":{number},"{field}":{}}}"#, number * 7)));
            }
            let (_, result) = typical.result().unwrap();
            assert!(String::from_utf8_lossy(&result.payload).contains(wanted), "{errors:?}");
        }
    }
}
