//! Joins clauses into a sentence, and says a verb only once.

/// Like `nats` `has a p95 of` ` 2 ms`.
#[derive(Debug)]
pub(crate) struct Clause {
    who: String,
    verb: String,
    /// With its leading space or colon.
    rest: String,
}

impl Clause {
    pub(crate) fn new(who: &str, verb: &str, rest: &str) -> Self {
        Self { who: who.to_owned(), verb: verb.to_owned(), rest: rest.to_owned() }
    }

    /// A clause that shares no word with another.
    pub(crate) fn whole(text: String) -> Self {
        Self { who: text, verb: String::new(), rest: String::new() }
    }

    /// Like `nats has a p95 of 2 ms, and kafka 4 ms`, or `nats is fastest, and carries the most`.
    pub(crate) fn join(clauses: &[Self]) -> String {
        let mut text = String::new();
        for (at, Self { who, verb, rest }) in clauses.iter().enumerate() {
            let before = at.checked_sub(1).map(|before| &clauses[before]);
            let words = match before {
                _ if verb.is_empty() => who.clone(),
                Some(before) if before.verb == *verb && before.who == *who => "again".to_owned(),
                Some(before) if before.verb == *verb => who.clone(),
                Some(before) if before.who == *who && clauses.len() == 2 => verb.clone(),
                _ => format!("{who} {verb}"),
            };
            let separator = match at {
                0 => "",
                _ if at + 1 == clauses.len() => ", and ",
                _ => ", ",
            };
            text += &format!("{separator}{words}{rest}");
        }
        text
    }
}
