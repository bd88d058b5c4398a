//! Suggests the word that a user has probably meant.

/// A "did you mean" hint for the `known` word closest to `wrong`. Empty if none is close.
pub fn did_you_mean<'a>(wrong: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let nearest = known
        .into_iter()
        .map(|right| (strsim::levenshtein(wrong, right), right))
        .filter(|&(distance, right)| distance <= right.len().div_ceil(2))
        .min();
    match nearest {
        Some((_distance, right)) => format!(" (did you mean `{right}`?)"),
        None => String::new(),
    }
}
