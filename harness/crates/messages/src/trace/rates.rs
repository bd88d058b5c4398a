//! Tells a dashboard's export of rates from a table of messages.

/// How dashboards end the unit of a rate, as in `req/s`, `ops/min` or `rps`.
const UNIT_ENDS: [&str; 8] = ["/s", "/sec", "/m", "/min", "rps", "rpm", "qps", "ops"];

/// What a table has beside its times, in all rows so far.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Values {
    Unseen,
    Numbers,
    /// Numbers, of which some have the unit of a rate.
    Rates,
    Other,
}

impl Values {
    /// Updates this classification with one more row's fields, apart from its time. A field that is neither a number
    /// nor a rate makes it `Other` for good.
    pub(super) fn note<'a>(&mut self, fields: impl Iterator<Item = &'a [u8]>) {
        for field in fields.map(<[u8]>::trim_ascii).filter(|field| !field.is_empty()) {
            if *self == Self::Other {
                return;
            }
            let text = String::from_utf8_lossy(field);
            let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || ".,".contains(c));
            // A speed or a flow of data is a reading, and not a count of messages.
            let is_reading = unit.contains("m/s") || unit.contains("B/");
            let is_rate =
                unit.len() < text.len() && !is_reading && UNIT_ENDS.iter().any(|end| unit.ends_with(end));
            match self {
                Self::Unseen | Self::Numbers if is_rate => *self = Self::Rates,
                Self::Unseen if unit.is_empty() => *self = Self::Numbers,
                _ if is_rate || unit.is_empty() => {}
                _ => *self = Self::Other,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noted(fields: &[&str]) -> Values {
        let mut values = Values::Unseen;
        values.note(fields.iter().map(|field| field.as_bytes()));
        values
    }

    #[test]
    fn only_a_table_of_nothing_but_rates_is_one() {
        assert_eq!(noted(&["0", "", "3.00K req/s", "600 req/s"]), Values::Rates);
        assert_eq!(noted(&["600", "3000.5"]), Values::Numbers);
        assert_eq!(noted(&["600 req/s", "order 7"]), Values::Other);
        assert_eq!(noted(&["12 m/s"]), Values::Other);
        assert_eq!(noted(&["/docs/s"]), Values::Other);
    }
}
