//! Users' text within SVG and JUnit.

/// Escapes text for both an attribute and an element's content.
pub(crate) fn escape(text: &str) -> String {
    let allowed = text.replace(is_forbidden, "\u{fffd}");
    // A parser would turn tabs and line breaks into spaces within an attribute.
    quick_xml::escape::escape(allowed).replace('\t', "&#9;").replace('\n', "&#10;")
}

/// XML 1.0 forbids two non-characters and most control characters, also as references.
fn is_forbidden(character: char) -> bool {
    match character {
        '\t' | '\n' => false,
        '\u{fffe}' | '\u{ffff}' => true,
        other => other.is_control(),
    }
}
