//! Rules that a deployment may switch on; off by default, because existing clients send empty fields.

/// Checks one record. The error tells the client what is wrong.
pub(crate) fn check(source: &str, data: &[u8]) -> Result<(), &'static str> {
    if source.is_empty() {
        return Err("source is empty: name the origin of the record");
    }
    if data.is_empty() {
        return Err("data is empty: send a payload");
    }
    Ok(())
}
