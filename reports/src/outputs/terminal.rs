//! The terminal output at the end of a run: the answer, its caveats, an aligned table, notes and the report's path.

use std::{fmt::Write as _, path::Path};

use crate::{
    conclusion::caveats::{self, Caveat, is_routine},
    facts::WarningCode,
    record::{Run, Warning},
    statistics::Metric,
    text::distinct,
    words::{
        answer::{Line, Sentences, sentences},
        hold,
        summary_table::SummaryTable,
    },
};

/// The lines of one screen. Only caveats, very many subjects or a very narrow terminal make the summary longer.
const LINES: usize = 30;
/// A table is shortened if it leaves fewer lines than this for the notes.
const NOTE_LINES: usize = 7;
/// Width at which sentences are wrapped, unless a terminal is narrower.
const WIDTH: usize = 100;

/// The summary as plain text that ends in a line break. Includes the `report` path, if given.
pub fn summary(run: &Run, report: Option<&Path>) -> String {
    summary_within(run, report, WIDTH)
}

/// The summary for a terminal of `width` columns.
pub fn summary_within(run: &Run, report: Option<&Path>, width: usize) -> String {
    let sentences = sentences(run);
    let mut out = String::new();
    let lines = sentences.lines();
    let placed = caveats::place(run, lines.iter().any(|line| line.is_open));
    push_answer(&mut out, width, &lines, &placed.caveats);
    out.push('\n');
    let path = report.map(|report| format!("report: {}\n", report.display())).unwrap_or_default();
    // Caveats come on top, so that a doubtful run does not lose its findings.
    let most = LINES + 3 * placed.caveats.len();
    let left = |out: &str| most.saturating_sub(out.lines().count() + path.lines().count());
    out += &table(run, width, left(&out).saturating_sub(NOTE_LINES));
    if let Some(note) = hold::burst_note(run) {
        push_wrapped(&mut out, width, "  ", &note);
    }
    for skipped in &run.skipped {
        let text = format!("– {} was skipped: {}", skipped.subject, skipped.reason);
        push_wrapped(&mut out, width, "  ", &text);
    }
    out.push('\n');
    if run.partial {
        out.push_str("△ incomplete: what was measured is kept\n");
    }
    out += &notes(&placed.notes, &sentences, width, left(&out));
    out + &path
}

pub(crate) fn push_answer(out: &mut String, width: usize, lines: &[Line], caveats: &[Caveat]) {
    lines.iter().for_each(|line| push_wrapped(out, width, "", &line.to_string()));
    if !caveats.is_empty() {
        out.push('\n');
    }
    caveats.iter().for_each(|it| push_wrapped(out, width, "", &format!("△ {}: {}", it.title, it.text)));
}

/// As many findings, warnings and settings as fit `lines`, the most important first. A last line names the others.
fn notes(warnings: &[&Warning], sentences: &Sentences, width: usize, lines: usize) -> String {
    let (routine, warnings): (Vec<&Warning>, Vec<_>) = warnings.iter().partition(|it| is_routine(it));
    let mut notes: Vec<(u8, String, String)> = Vec::new();
    notes.extend(sentences.findings.iter().map(|text| (1, "findings".to_owned(), text.clone())));
    notes.extend(sentences.changes.iter().map(|line| (3, "changes".to_owned(), line.to_string())));
    notes.extend(sentences.settings.iter().map(|text| (3, "settings".to_owned(), text.clone())));
    notes.extend(warnings.iter().map(|Warning { code, text, .. }| {
        let importance = if code == WarningCode::DeliveryViolated.as_str() { 0 } else { 2 };
        (importance, code.clone(), format!("· {code}: {text}"))
    }));
    notes.sort_by_key(|(importance, ..)| *importance);
    // Subjects that share a server have the same warning about it.
    notes.dedup();
    let with_first = |count: usize| {
        let mut out = String::new();
        notes[..count].iter().for_each(|(.., text)| push_wrapped(&mut out, width, "  ", text));
        let others =
            distinct(notes[count..].iter().map(|(_, name, _)| name).chain(routine.iter().map(|it| &it.code)));
        if !others.is_empty() {
            push_wrapped(&mut out, width, "  ", &format!("More in the report: {}", others.join(", ")));
        }
        out
    };
    let mut choices = (1..=notes.len().min(lines)).rev().map(with_first);
    choices.find(|text| text.lines().count() <= lines).unwrap_or_else(|| with_first(0))
}

/// The fullest table that fits `lines`, or else the shortest. Memory goes first, then CPU, then the intervals.
/// After a hold, memory stays.
fn table(run: &Run, width: usize, lines: usize) -> String {
    let columns: [fn(Metric) -> bool; 3] = [
        |metric| metric != Metric::EndToEndP99,
        |metric| !matches!(metric, Metric::EndToEndP99 | Metric::RssPeak),
        |metric| metric != Metric::EndToEndP99 && !metric.is_cost(),
    ];
    let held: [fn(Metric) -> bool; 2] = [columns[0], |metric| {
        metric == Metric::RssPeak || metric != Metric::EndToEndP99 && !metric.is_cost()
    }];
    let columns = if hold::held(run).is_some() { &held[..] } else { &columns };
    let mut choices = Vec::new();
    for has_intervals in [true, false] {
        for &is_shown in columns {
            let mut table = SummaryTable::with(run, is_shown);
            for row in &mut table.rows {
                // The version takes much width. The capacity keeps its second line, which may say "at least".
                row[0].1.clear();
                table.secondary.iter().for_each(|at| row[*at].1.clear());
                let figures = row.iter_mut().skip(1 + usize::from(run.capacity.is_some()));
                figures.filter(|_| !has_intervals).for_each(|(_, below)| below.clear());
            }
            let mut text = String::new();
            push_table(&mut text, &table, width);
            let wraps = widths(&table, width) != widths(&table, usize::MAX);
            if has_intervals && !wraps && text.lines().count() <= lines {
                return text;
            }
            choices.push(((text.lines().count().max(lines), !has_intervals, wraps), text));
        }
    }
    choices.into_iter().min_by_key(|(drawbacks, _)| *drawbacks).map(|(_, text)| text).unwrap_or_default()
}

pub(crate) fn push_table(out: &mut String, table: &SummaryTable, width: usize) {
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
            let texts = cells(column).chain([&table.head[column]]);
            longest(texts.flat_map(|text| pieces(text)).map(str::trim_end))
        })
        .collect();
    let mut widths: Vec<usize> = columns
        // Headings always wrap, so only their longest word matters.
        .map(|column| longest(cells(column).map(String::as_str)).max(least[column]))
        .collect();
    while widths.iter().sum::<usize>() + 2 * widths.len() > width {
        let widest = (0..widths.len()).filter(|&at| widths[at] > least[at]).max_by_key(|&at| widths[at]);
        let Some(at) = widest else { break };
        widths[at] -= 1;
    }
    widths
}

fn longest<'t>(texts: impl Iterator<Item = &'t str>) -> usize {
    texts.map(|text| text.chars().count()).max().unwrap_or(0)
}

/// Splits text at possible line breaks: after a space, and after the dash of a range.
fn pieces(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive([' ', '–'])
}

fn wrap_cell(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for piece in pieces(text) {
        let line = lines.last_mut().expect("never empty");
        if !line.is_empty() && line.chars().count() + piece.trim_end().chars().count() > width {
            lines.push(piece.to_owned());
        } else {
            line.push_str(piece);
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

fn push_lines(out: &mut String, cells: &[Vec<String>], widths: &[usize], right_aligned: &[bool]) {
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);
    for index in 0..height {
        let mut line = String::new();
        for ((lines, width), right) in cells.iter().zip(widths).zip(right_aligned) {
            let cell = lines.get(index).map_or("", String::as_str);
            let pad = " ".repeat(width.saturating_sub(cell.chars().count()));
            let _ = if *right { write!(line, "  {pad}{cell}") } else { write!(line, "  {cell}{pad}") };
        }
        let _ = writeln!(out, "{}", line.trim_end());
    }
}

pub(crate) fn push_wrapped(out: &mut String, width: usize, indent: &str, text: &str) {
    // Control characters from a record must not reach the terminal.
    let clean: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    // Indent continuation lines by two more columns.
    let hanging = "  ";
    for (index, line) in wrap(&clean, width.saturating_sub(indent.len()), hanging.len()).iter().enumerate() {
        let hanging = if index > 0 { hanging } else { "" };
        let _ = writeln!(out, "{indent}{hanging}{line}");
    }
}

pub(crate) fn wrap(text: &str, width: usize, hanging: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let width = if lines.len() > 1 { width.saturating_sub(hanging) } else { width };
        let line = lines.last_mut().expect("never empty");
        if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > width {
            lines.push(word.to_owned());
        } else {
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}
