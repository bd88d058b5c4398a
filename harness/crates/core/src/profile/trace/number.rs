//! Numbers as programs and spreadsheets write them: `1700000000.5`, `1.700.000.000,5`, `1'700`.

/// An exact decimal number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Decimal {
    digits: i128,
    /// How many of the digits come after the point.
    decimals: u32,
}

/// More digits than any timestamp has.
const DIGITS_MAX: usize = 30;

impl Decimal {
    /// The integer part.
    pub(super) fn whole(self) -> i128 {
        self.digits / 10_i128.pow(self.decimals)
    }

    /// The number multiplied by `unit` and rounded down. `None` on overflow.
    pub(super) fn times(self, unit: i64) -> Option<i64> {
        let scaled = self.digits.checked_mul(i128::from(unit))?;
        i64::try_from(scaled.div_euclid(10_i128.pow(self.decimals))).ok()
    }
}

/// Parses a number. `None` if the text is not one. `unclear` lists the characters that could be either a thousands
/// separator or a decimal mark.
pub(super) fn decimal(text: &str, unclear: &str) -> Result<Option<Decimal>, String> {
    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text),
    };
    if !unsigned.starts_with(|c: char| c.is_ascii_digit()) {
        return Ok(None);
    }
    if unsigned.len() <= 18 && unsigned.bytes().all(|byte| byte.is_ascii_digit()) {
        let number = unsigned.parse::<i64>().ok();
        return Ok(number.map(|digits| Decimal { digits: sign * i128::from(digits), decimals: 0 }));
    }
    if let Some((mantissa, exponent)) = unsigned.split_once(['e', 'E']) {
        return scientific(text, mantissa, exponent)
            .map(|number| number.map(|(digits, decimals)| Decimal { digits: sign * digits, decimals }));
    }
    let is_group = |c: char| matches!(c, '\'' | '\u{2019}' | ' ' | '\u{a0}' | '\u{202f}' | '_');
    if !unsigned.chars().all(|c| c.is_ascii_digit() || c == ',' || c == '.' || is_group(c)) {
        return Ok(None);
    }
    // The last comma or point is the decimal mark, unless that character occurs more than once.
    let point = unsigned.rfind([',', '.']).filter(|&at| {
        let kind = &unsigned[at..=at];
        unsigned.matches(kind).count() == 1
    });
    let (whole, decimals) = point.map_or((unsigned, ""), |at| (&unsigned[..at], &unsigned[at + 1..]));
    let groups: Vec<&str> = whole.split(|c| c == ',' || c == '.' || is_group(c)).collect();
    let are_thousands = (1..=3).contains(&groups[0].len()) && groups[1..].iter().all(|part| part.len() == 3);
    let is_plain = decimals.chars().all(|c| c.is_ascii_digit());
    let length = whole.len() + decimals.len();
    if groups.len() > 1 && !are_thousands || !is_plain || length > DIGITS_MAX {
        return Ok(None);
    }
    let may_be_thousands = point.is_some_and(|at| unclear.contains(&unsigned[at..=at]))
        && groups.len() == 1
        && (1..=3).contains(&whole.len())
        && !whole.starts_with('0')
        && decimals.len() == 3;
    if may_be_thousands {
        return Err(format!(
            "`{text}` may be {whole}.{decimals} or {whole}{decimals}; with a unit as `time_format`, such as \
             `unix-s`, it is the first"
        ));
    }
    let digits: String = groups.concat() + decimals;
    let decimals = u32::try_from(decimals.len()).unwrap_or_default();
    Ok(digits.parse::<i128>().ok().map(|digits| Decimal { digits: sign * digits, decimals }))
}

/// Parses scientific notation like `1.7e9` into its digits and the number of decimals.
fn scientific(text: &str, mantissa: &str, exponent: &str) -> Result<Option<(i128, u32)>, String> {
    let mantissa = mantissa.replace(',', ".");
    let (whole, decimals) = mantissa.split_once('.').unwrap_or((&mantissa, ""));
    let digits = format!("{whole}{decimals}");
    let (Ok(mut number), Ok(exponent)) = (digits.parse::<i128>(), exponent.parse::<i16>().map(i32::from))
    else {
        return Ok(None);
    };
    let shift = exponent - i32::try_from(decimals.len()).unwrap_or(i32::MAX);
    if digits.len() > DIGITS_MAX || shift.abs() > 20 {
        return Ok(None);
    }
    if shift > 3 && exponent > 8 {
        return Err(format!(
            "`{text}` has lost digits, as spreadsheets shorten long numbers; show the column as a number without \
             decimals and save it again"
        ));
    }
    if shift > 0 {
        number *= 10_i128.pow(shift.unsigned_abs());
    }
    Ok(Some((number, if shift < 0 { shift.unsigned_abs() } else { 0 })))
}
