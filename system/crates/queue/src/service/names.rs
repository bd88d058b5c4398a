//! What the names on a broker suggest.

const RETRIES: [&str; 2] = ["retry", "retries"];
const DEAD_LETTERS: [&str; 7] = ["dlt", "dlq", "dead", "deadletter", "deadletters", "errors", "failed"];
/// They say nothing of whose messages a destination has.
const FILLERS: [&str; 5] = ["letter", "letters", "queue", "stream", "topic"];

/// Where a service puts a message that fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detour {
    Retries,
    DeadLetters,
}

fn words(name: &str) -> Vec<String> {
    let parts = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    parts.map(str::to_lowercase).collect()
}

impl Detour {
    /// What `name` takes from the service that reads `input` as `group`, as `orders-retry-1000` and `orders.DLT` do. A name
    /// with any other word belongs to another service.
    pub(crate) fn from_name(name: &str, input: &str, group: &str) -> Option<Self> {
        let mut rest = words(name);
        for own in [words(input), words(group)] {
            if let Some(at) = rest.windows(own.len().max(1)).position(|window| window == own) {
                rest.drain(at..at + own.len());
            }
        }
        rest.retain(|word| !FILLERS.contains(&word.as_str()) && !word.starts_with(char::is_numeric));
        let mut detour = None;
        for word in &rest {
            if DEAD_LETTERS.contains(&word.as_str()) {
                detour = Some(Self::DeadLetters);
            } else if RETRIES.contains(&word.as_str()) {
                detour = detour.or(Some(Self::Retries));
            } else {
                return None;
            }
        }
        detour
    }
}

/// The names to ask for, on a broker that does not list what it has.
pub(crate) fn usual_detours(input: &str) -> Vec<(String, Detour)> {
    let retries = RETRIES.map(|word| (word, Detour::Retries));
    let dead_letters = ["dlt", "dlq", "dead", "dead-letter", "dead-letters", "errors", "failed"];
    let mut all = Vec::new();
    for (word, detour) in retries.into_iter().chain(dead_letters.map(|word| (word, Detour::DeadLetters))) {
        all.extend(['-', '.', ':', '_'].map(|separator| (format!("{input}{separator}{word}"), detour)));
    }
    all
}

/// A hint with the `known` name that is nearest to `wrong`. Empty if there is none.
pub(crate) fn did_you_mean<'a>(wrong: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let others = known.into_iter().filter(|name| *name != wrong);
    let nearest = others.map(|name| (strsim::osa_distance(wrong, name), name)).min();
    nearest.map(|(_, name)| format!(" (did you mean `{name}`?)")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_of_this_service_is_its_detour() {
        let detour = |name| Detour::from_name(name, "shop.orders", "billing");
        for name in
            ["shop.orders-retry", "shop.orders-retry-1000", "billing_retry_5s", "shop.orders.billing.retry"]
        {
            assert_eq!(detour(name), Some(Detour::Retries), "{name}");
        }
        for name in ["shop.orders.DLT", "dead-letter-topic-shop.orders", "dlq", "shop.orders-retry-dlt"] {
            assert_eq!(detour(name), Some(Detour::DeadLetters), "{name}");
        }
        for name in ["shop.orders", "shop.orders-2", "shop.orders-v2-retry", "mails-dlt", "shop-retry"] {
            assert_eq!(detour(name), None, "{name}");
        }
    }
}
