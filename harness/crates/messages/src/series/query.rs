//! The queries of Prometheus whose unit is known: `rate` or `increase` of one counter, alone or summed.

use super::SeriesValues;

/// `None` unless all of `title` is such a query.
pub(super) fn values(title: &str) -> Option<SeriesValues> {
    let bare = without_texts_and_spaces(title)?;
    let call = inside_sum(&bare).unwrap_or(&bare);
    let (function, argument) = call.strip_suffix("])")?.split_once('(')?;
    let (selector, range) = argument.split_once('[')?;
    let metric = match selector.split_once('{') {
        Some((metric, labels)) if has_only(labels.strip_suffix('}')?, "=!~,") => metric,
        Some(_) => return None,
        None => selector,
    };
    if !has_only(metric, ":") || !has_only(range, "${}") || !counts_events(metric) {
        return None;
    }
    match function {
        "rate" | "irate" => Some(SeriesValues::PER_SECOND),
        "increase" => SeriesValues::per(range),
        _ => None,
    }
}

/// A label's value may have any character, and says nothing about the unit. `None` if a quote is not closed.
fn without_texts_and_spaces(title: &str) -> Option<String> {
    let mut bare = String::new();
    let mut open_quote = None;
    let mut chars = title.chars();
    while let Some(next) = chars.next() {
        match open_quote {
            Some(_) if next == '\\' => {
                chars.next();
            }
            Some(quote) if next == quote => open_quote = None,
            None if matches!(next, '"' | '\'') => open_quote = Some(next),
            None if !next.is_whitespace() => bare.push(next),
            _ => {}
        }
    }
    if open_quote.is_none() { Some(bare) } else { None }
}

/// The `X` of `sum(X)`, `sum by (a) (X)` or `sum(X) by (a)`.
fn inside_sum(query: &str) -> Option<&str> {
    let mut rest = query.strip_prefix("sum")?;
    for grouping in ["by(", "without("] {
        if let Some((labels, after)) = rest.strip_prefix(grouping).and_then(|rest| rest.split_once(')'))
            && has_only(labels, ",")
        {
            rest = after;
        } else if let Some((before, labels)) = rest.strip_suffix(')')?.rsplit_once(grouping)
            && has_only(labels, ",")
        {
            rest = before;
        }
    }
    rest.strip_prefix('(')?.strip_suffix(')')
}

/// Whether it has nothing but the characters of names, and these signs.
fn has_only(text: &str, signs: &str) -> bool {
    text.chars().all(|next| next.is_ascii_alphanumeric() || next == '_' || signs.contains(next))
}

/// By Prometheus's conventions a metric's name has its unit, and a histogram counts its events in `_count`.
fn counts_events(metric: &str) -> bool {
    let has_unit = metric.split('_').any(|word| ["bytes", "seconds", "sum"].contains(&word));
    !has_unit || metric.ends_with("_count")
}
