//! Fits a summary to a terminal: it wraps the sentences, aligns the table, and leaves notes and settings to the
//! page. It never leaves out a finding.

use std::{borrow::Cow, fmt::Write as _, path::Path};

use textwrap::{Options, WordSeparator, WordSplitter, core::Word};
use unicode_width::UnicodeWidthStr as _;

use crate::summary::{Summary, SummaryTable, Weight};

/// The lines of one screen. Only findings, caveats, a legend, very many subjects or a very narrow terminal make the summary longer.
const LINES: usize = 30;
/// A table is shortened if it leaves fewer lines than this for the findings.
const FINDING_LINES: usize = 7;
/// A column is wide enough for its heading to take no more lines than this.
const HEAD_LINES: usize = 2;
/// No column is dropped to make the last one, which has words, wider than this.
const WORDS_WIDTH: usize = 16;
const INCOMPLETE: &str = "△ incomplete: what was measured is kept\n";

/// Shows the first of `tables` that fits.
pub fn of_run(summary: &Summary, tables: &[SummaryTable], report: Option<&Path>, width: usize) -> String {
    let mut out = top(summary, width);
    out.push('\n');
    // The last table is the one that `tables` stand for. The others, like the cost of faults, are never shortened.
    let mut leading = String::new();
    for (_, table) in &summary.tables[..summary.tables.len().saturating_sub(1)] {
        push_table(&mut leading, table, width);
        leading.push('\n');
    }
    out += &leading;
    let path = report.map(|report| format!("report: {}\n", report.display())).unwrap_or_default();
    // Caveats and logs come on top, so that a doubtful run does not lose its findings.
    let quoted: usize = summary.logs.iter().map(|log| 2 + log.lines.len()).sum();
    let remarks = summary.caveats.len();
    let most = LINES + 3 * remarks + quoted + leading.lines().count();
    let used = out.lines().count() + path.lines().count() + FINDING_LINES;
    out += &fitting_table(tables, width, most.saturating_sub(used));
    for note in summary.legend.iter().chain(&summary.burst_note) {
        push_wrapped(&mut out, width, "  ", note);
    }
    for (subject, reason) in &summary.skipped {
        push_wrapped(&mut out, width, "  ", &format!("– {subject} was skipped: {reason}"));
    }
    if let Some((heading, table)) = &summary.by_size {
        out.push('\n');
        push_wrapped(&mut out, width, "  ", heading);
        push_table(&mut out, table, width);
    }
    out.push('\n');
    if summary.is_partial {
        out.push_str(INCOMPLETE);
    }
    for run in &summary.runs {
        push_wrapped(&mut out, width, "  ", &format!("{}: {}", run.name, run.id));
    }
    out += &findings(summary, width);
    out + &path
}

pub fn of_sweep(summary: &Summary, report: &Path, width: usize) -> String {
    let mut out = top(summary, width);
    for (heading, table) in &summary.tables {
        out.push('\n');
        push_wrapped(&mut out, width, "  ", heading.as_deref().unwrap_or_default());
        push_table(&mut out, &without_intervals(table.clone()), width);
    }
    out.push('\n');
    if summary.is_partial {
        out.push_str(INCOMPLETE);
    }
    out += &findings(summary, width);
    out + &format!("report: {}\n", report.display())
}

/// The lines of the answer, its caveats, and the logs that it quotes.
fn top(summary: &Summary, width: usize) -> String {
    let mut out = String::new();
    for line in &summary.lines {
        push_wrapped(&mut out, width, "", &line.to_string());
    }
    if !summary.caveats.is_empty() {
        out.push('\n');
    }
    for caveat in &summary.caveats {
        push_wrapped(&mut out, width, "", &format!("△ {}: {}", caveat.title, caveat.text));
    }
    for log in &summary.logs {
        out.push('\n');
        push_wrapped(&mut out, width, "", &format!("{}:", log.title));
        // A line of a log stays whole, so that it can be searched for.
        for line in &log.lines {
            let _ = writeln!(out, "  | {}", line.replace(char::is_control, " "));
        }
    }
    out
}

/// Every finding, and the titles of the caveats for which the top has no room.
fn findings(summary: &Summary, width: usize) -> String {
    let mut out = String::new();
    for note in summary.notes.iter().filter(|note| note.weight == Weight::Grave) {
        push_wrapped(&mut out, width, "  ", &format!("· {}: {}", note.title, note.text));
    }
    for finding in &summary.findings {
        push_wrapped(&mut out, width, "  ", finding);
    }
    for change in &summary.changes {
        push_wrapped(&mut out, width, "  ", &change.to_string());
    }
    let caveats = summary.notes.iter().filter(|note| note.weight == Weight::Caveat);
    let titles = Vec::from_iter(caveats.map(|note| note.title.as_str()));
    if !titles.is_empty() {
        push_wrapped(
            &mut out,
            width,
            "  ",
            &format!("△ The page has further caveats: {}.", titles.join("; ")),
        );
    }
    out
}

fn without_intervals(mut table: SummaryTable) -> SummaryTable {
    for (_, below) in table.rows.iter_mut().flat_map(|row| &mut row[table.intervals_from..]) {
        below.clear();
    }
    table
}

/// The table without its least important secondary column; `None` if it has none.
fn narrower(table: &SummaryTable) -> Option<SummaryTable> {
    let mut table = table.clone();
    let dropped = table.secondary.pop()?;
    table.head.remove(dropped);
    table.right_aligned.remove(dropped);
    for row in &mut table.rows {
        row.remove(dropped);
    }
    for column in table.secondary.iter_mut().filter(|column| **column > dropped) {
        *column -= 1;
    }
    Some(table)
}

/// The fullest table that fits `lines`, or else the shortest. Columns go first, and then the intervals.
fn fitting_table(tables: &[SummaryTable], width: usize, lines: usize) -> String {
    let mut tables: Vec<SummaryTable> = tables.iter().map(brief).collect();
    while let Some(next) = tables.last().filter(|last| !is_in_columns(last, width)).and_then(narrower) {
        tables.push(next);
    }
    let mut choices = Vec::new();
    for has_intervals in [true, false] {
        for table in &tables {
            let table = if has_intervals { table.clone() } else { without_intervals(table.clone()) };
            let mut text = String::new();
            push_table(&mut text, &table, width);
            let wraps = !is_in_columns(&table, width);
            if has_intervals && !wraps && text.lines().count() <= lines {
                return text;
            }
            choices.push(((text.lines().count().max(lines), wraps, !has_intervals), text));
        }
    }
    choices.into_iter().min_by_key(|(drawbacks, _)| *drawbacks).map(|(_, text)| text).unwrap_or_default()
}

/// Without the smaller texts that take much width and say little: the version, and those of the secondary columns.
fn brief(table: &SummaryTable) -> SummaryTable {
    let mut table = table.clone();
    for row in &mut table.rows {
        row[0].1.clear();
        table.secondary.iter().for_each(|at| row[*at].1.clear());
    }
    table
}

/// Whether it fits without wrapping a figure. The words of the last column may wrap.
fn is_in_columns(table: &SummaryTable, width: usize) -> bool {
    let mut wanted = widths(table, usize::MAX);
    if let (Some(last), Some(least)) = (wanted.last_mut(), widths(table, 0).last()) {
        *last = (*last).min(WORDS_WIDTH).max(*least);
    }
    wanted.iter().sum::<usize>() + 2 * wanted.len() <= width
}

fn push_table(out: &mut String, table: &SummaryTable, width: usize) {
    if table.rows.is_empty() {
        return;
    }
    let widths = widths(table, width);
    if widths.iter().sum::<usize>() + 2 * widths.len() > width {
        push_list(out, table, width);
        return;
    }
    let heads: Vec<Vec<String>> =
        table.head.iter().zip(&widths).map(|(head, width)| wrap_cell(head, *width)).collect();
    let height = heads.iter().map(Vec::len).max().unwrap_or(0);
    // Align the headings at the bottom.
    let heads = heads.into_iter().map(|lines| [vec![String::new(); height - lines.len()], lines].concat());
    push_lines(out, &heads.collect::<Vec<_>>(), &widths, &table.right_aligned);
    let rule: usize = widths.iter().sum::<usize>() + 2 * widths.len();
    let _ = writeln!(out, "  {}", "─".repeat(rule.saturating_sub(2)));
    for row in &table.rows {
        let cells: Vec<Vec<String>> = row
            .iter()
            .zip(&widths)
            .map(|((text, below), width)| {
                let mut lines = wrap_cell(text, *width);
                lines.extend(wrap_cell(below, *width).into_iter().filter(|line| !line.is_empty()));
                lines
            })
            .collect();
        push_lines(out, &cells, &widths, &table.right_aligned);
    }
}

/// Fallback for a table that does not fit: subject by subject, one figure per line.
fn push_list(out: &mut String, table: &SummaryTable, width: usize) {
    for row in &table.rows {
        for (at, ((text, below), head)) in row.iter().zip(&table.head).enumerate() {
            let below = if below.is_empty() { String::new() } else { format!(" ({below})") };
            match at {
                0 => push_wrapped(out, width, "  ", &format!("{text}{below}")),
                _ => push_wrapped(out, width, "    ", &format!("{head}: {text}{below}")),
            }
        }
    }
}

/// Column widths that fit the cells. If the table is too wide for the terminal, the widest columns wrap.
fn widths(table: &SummaryTable, width: usize) -> Vec<usize> {
    let cells = |column: usize| table.rows.iter().flat_map(move |row| [&row[column].0, &row[column].1]);
    let columns = 0..table.head.len();
    let least: Vec<usize> = columns
        .clone()
        .map(|column| {
            let of_cells = longest(cells(column).flat_map(|text| pieces(text)).map(str::trim_end));
            of_cells.max(head_width(&table.head[column]))
        })
        .collect();
    let mut widths: Vec<usize> =
        columns.map(|column| longest(cells(column).map(String::as_str)).max(least[column])).collect();
    while widths.iter().sum::<usize>() + 2 * widths.len() > width {
        let can_shrink = |at: &usize| widths[*at] > least[*at];
        let words =
            widths.len().checked_sub(1).filter(|last| can_shrink(last) && widths[*last] > WORDS_WIDTH);
        let widest = words.or_else(|| (0..widths.len()).filter(can_shrink).max_by_key(|&at| widths[at]));
        let Some(at) = widest else { break };
        widths[at] -= 1;
    }
    widths
}

/// The least width at which a heading keeps to its lines.
fn head_width(head: &str) -> usize {
    let whole = head.width();
    let longest_word = longest(pieces(head).map(str::trim_end));
    (longest_word..whole).find(|width| wrap_cell(head, *width).len() <= HEAD_LINES).unwrap_or(whole)
}

fn longest<'t>(texts: impl Iterator<Item = &'t str>) -> usize {
    texts.map(|text| text.width()).max().unwrap_or(0)
}

/// Splits text at possible line breaks: after a space, and after the dash of a range.
fn pieces(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive([' ', '–'])
}

fn wrap_cell(text: &str, width: usize) -> Vec<String> {
    let separator = WordSeparator::Custom(|text| Box::new(pieces(text).map(Word::from)));
    let lines = textwrap::wrap(text, whole_words(width).word_separator(separator));
    lines.into_iter().map(Cow::into_owned).collect()
}

fn push_lines(out: &mut String, cells: &[Vec<String>], widths: &[usize], right_aligned: &[bool]) {
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);
    for index in 0..height {
        let mut line = String::new();
        for ((lines, width), right) in cells.iter().zip(widths).zip(right_aligned) {
            let cell = lines.get(index).map_or("", String::as_str);
            let pad = " ".repeat(width.saturating_sub(cell.width()));
            let _ = if *right { write!(line, "  {pad}{cell}") } else { write!(line, "  {cell}{pad}") };
        }
        let _ = writeln!(out, "{}", line.trim_end());
    }
}

/// Continuation lines are indented by two more columns.
fn push_wrapped(out: &mut String, width: usize, indent: &str, text: &str) {
    let hanging = format!("{indent}  ");
    let options = whole_words(width).initial_indent(indent).subsequent_indent(&hanging);
    let _ = writeln!(out, "{}", textwrap::fill(&single_spaced(text), options));
}

/// A word is never split, so that a flag or a path can be copied.
pub(super) fn whole_words<'i>(width: usize) -> Options<'i> {
    Options::new(width).break_words(false).word_splitter(WordSplitter::NoHyphenation)
}

/// Control characters count as spaces, since those from a record must not reach the terminal.
pub(super) fn single_spaced(text: &str) -> String {
    text.replace(char::is_control, " ").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_dropped_before_a_heading_takes_a_third_line() {
        let head = [
            "subject",
            "end to end p95 ms at 10,000/s",
            "CPU µs per message at 10,000/s",
            "ack survives",
            "delivery",
        ];
        let row = ["nats", "0.93", "19.6", "process crash", "✓ none lost"];
        let table = SummaryTable {
            head: head.map(str::to_owned).into(),
            right_aligned: vec![false; head.len()],
            secondary: vec![3, 2],
            rows: vec![row.map(|text| (text.to_owned(), String::new())).into()],
            intervals_from: 1,
        };
        for (width, kept) in [(80, ["19.6", "crash"].as_slice()), (60, &["crash"]), (40, &[])] {
            let text = fitting_table(std::slice::from_ref(&table), width, LINES);
            assert_eq!(text.lines().position(|line| line.contains('─')), Some(2), "{text}");
            assert!(text.contains("0.93") && text.lines().all(|line| line.width() <= width), "{text}");
            assert_eq!(
                Vec::from_iter(["19.6", "crash"].into_iter().filter(|cell| text.contains(cell))),
                kept
            );
        }
    }

    #[test]
    fn a_japanese_name_keeps_the_columns_aligned() {
        let row = |name: &str| [name, "0.93"].map(|text| (text.to_owned(), String::new())).into();
        let table = SummaryTable {
            head: vec!["system".to_owned(), "p95".to_owned()],
            right_aligned: vec![false, true],
            secondary: Vec::new(),
            rows: vec![row("注文キュー"), row("nats")],
            intervals_from: 1,
        };
        let mut text = String::new();
        push_table(&mut text, &table, 80);
        let rows: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(rows, ["  注文キュー  0.93", "  nats        0.93"]);
    }

    #[test]
    fn a_full_screen_drops_no_finding() {
        let summary = Summary {
            findings: (0..2 * LINES).map(|number| format!("queue-{number} was unavailable.")).collect(),
            changes: vec!["From old to new: p95 48 % higher.".to_owned().into()],
            ..Summary::default()
        };
        let run = of_run(&summary, &[], None, 80);
        assert!(run.contains("48 % higher"), "{run}");
        for text in [run, of_sweep(&summary, Path::new("index.html"), 80)] {
            assert!(summary.findings.iter().all(|finding| text.contains(finding)), "{text}");
        }
    }
}
