//! Reads the top level of etcd's file, which is YAML or JSON. Only addresses, logs and TLS have nested values.

use saphyr::{MarkedYaml, ScalarStyle, YamlData, YamlLoader};
use saphyr_parser::{ParseOptions, Parser};

use crate::recipe::setup::dialect::{Item, Setting};

/// Stands for a list or a mapping. It is text, so its key is left out.
const NESTED: &str = "(nested)";
/// An alias copies what it names, which may be most of the file.
const ALIASED_VALUES_MAX: usize = 256;
/// Of indented levels. The parser has its own bound of 255 on brackets.
const DEPTH_MAX: usize = 32;

/// Fails with the number of a line.
pub(super) fn parse(text: &str) -> Result<Vec<Item>, usize> {
    let Some(root) = first_document(text)? else { return Ok(Vec::new()) };
    let YamlData::Mapping(mapping) = &root.data else {
        return if flag_value(&root).is_empty() { Ok(Vec::new()) } else { Err(root.span.start.line()) };
    };
    let mut items = Vec::new();
    for (key, value) in mapping {
        let YamlData::Representation(name, ..) = &key.data else { return Err(key.span.start.line()) };
        let value = flag_value(value);
        // A key without a value keeps its default.
        if !value.is_empty() {
            let is_bare = value.parse::<u64>().is_ok() || value == "true" || value == "false";
            let literal = if is_bare { value.clone() } else { serde_json::Value::from(&*value).to_string() };
            items.push(Item::Setting(Setting { key: name.to_string(), value, literal }));
        }
    }
    Ok(items)
}

/// etcd reads no further document, and takes the last value of a key that is given twice.
fn first_document(text: &str) -> Result<Option<MarkedYaml<'_>>, usize> {
    let mut loader = YamlLoader::<MarkedYaml<'_>>::default();
    // saphyr would read the scalars by YAML 1.2.
    loader.early_parse(false);
    loader.allow_duplicate_keys(true);
    loader.alias_limit(ALIASED_VALUES_MAX);
    let options = ParseOptions::default().max_block_depth(DEPTH_MAX);
    Parser::new_from_str_with_options(text, options)
        .load(&mut loader, false)
        .map_err(|error| error.marker().line())?;
    if let Some(error) = loader.error() {
        return Err(error.marker().line());
    }
    Ok(loader.into_documents().pop())
}

fn flag_value(yaml: &MarkedYaml<'_>) -> String {
    match &yaml.data {
        YamlData::Representation(text, style, _) => scalar(text, *style),
        _ => NESTED.to_owned(),
    }
}

/// The value as a flag spells it; empty for null. etcd reads YAML 1.1, which has more switches and numbers than 1.2.
fn scalar(text: &str, style: ScalarStyle) -> String {
    if style != ScalarStyle::Plain {
        return text.trim_end_matches('\n').to_owned();
    }
    match text.to_ascii_lowercase().as_str() {
        "" | "~" | "null" => String::new(),
        "true" | "yes" | "y" | "on" => "true".to_owned(),
        "false" | "no" | "n" | "off" => "false".to_owned(),
        lower => number(lower).unwrap_or_else(|| text.to_owned()),
    }
}

/// Like `10_000`, `0x400` or `8e+09`, which is how Helm writes a large number.
fn number(text: &str) -> Option<String> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || c == '+') {
        return None;
    }
    let digits = text.replace('_', "");
    if let Some(hexadecimal) = digits.strip_prefix("0x") {
        return u64::from_str_radix(hexadecimal, 16).ok().map(|number| number.to_string());
    }
    if let Some(Ok(number)) = digits.strip_prefix('0').map(|octal| u64::from_str_radix(octal, 8)) {
        return Some(number.to_string());
    }
    match digits.parse::<u64>() {
        Ok(whole) => Some(whole.to_string()),
        Err(_) => digits.parse::<f64>().ok().map(|number| number.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_a_key_counts_and_a_leading_zero_is_octal() {
        let items = parse("max-wals: 5\nmax-wals: 010").unwrap();
        assert!(matches!(&items[..], [Item::Setting(setting)] if setting.value == "8"));
    }

    #[test]
    fn a_text_that_would_exhaust_the_memory_or_the_stack_is_refused_at_its_line() {
        let mut levels = vec!["a0: &a0 x".to_owned()];
        for level in 1..10 {
            levels.push(format!("a{level}: &a{level} [{}]", format!("*a{}, ", level - 1).repeat(10)));
        }
        assert_eq!(parse(&levels.join("\n")).err(), Some(4));
        assert_eq!(parse(&format!("a:\n{}", "- ".repeat(1_000))).err(), Some(2));
        assert_eq!(parse(&format!("a: {}", "[".repeat(1_000))).err(), Some(1));
    }
}
