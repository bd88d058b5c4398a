//! The path and query of a URL, with placeholders like `{{id}}`.

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::template::{Template, Values};

/// All but the unreserved characters of RFC 3986, so that a value stays one segment or one parameter.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Clone, Debug)]
pub struct PathTemplate(Template);

impl PathTemplate {
    /// The error names an unknown placeholder.
    pub fn parse(text: &str) -> Result<Self, String> {
        Template::parse_with_fields(text.to_owned()).map(Self).map_err(|unknown| unknown.to_string())
    }

    pub fn has_id(&self) -> bool {
        self.0.has_id()
    }

    /// Returns the path of the request with this `body`. The error names a field that the body lacks.
    pub fn fill(&self, values: &mut Values, body: &[u8]) -> Result<Bytes, String> {
        if self.0.has_field() {
            values.read_body(body);
            if let Some(placeholder) = self.0.unfilled_field(values) {
                return Err(format!("a message has no value for `{placeholder}`"));
            }
        }
        Ok(self.0.fill_with(values, |path, text| {
            path.extend(utf8_percent_encode(text, ESCAPED).flat_map(str::bytes))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_stays_one_segment() {
        let path = PathTemplate::parse("/shops/{{body.shop}}/orders?id={{id}}").unwrap();
        let fill = |body: &str| path.fill(&mut Values::new(7), body.as_bytes());
        assert_eq!(fill(r#"{"shop":"a/b?c é"}"#).unwrap(), "/shops/a%2Fb%3Fc%20%C3%A9/orders?id=7");
        assert_eq!(fill("{}").unwrap_err(), "a message has no value for `{{body.shop}}`");
    }
}
