//! A summary in Markdown that fits a pull request: the answer, its caveats and the table. Findings and notes are folded.

use std::fmt::Write as _;

use crate::summary::{Line, Note, Summary, SummaryTable};

pub fn document(summary: &Summary) -> String {
    let mut out = format!("# {}\n\n", escape(&summary.title));
    for line in &summary.lines {
        let text = if summary.runs.is_empty() { escape(&line.to_string()) } else { with_bold_result(line) };
        let _ = writeln!(out, "- {text}");
    }
    out.push('\n');
    if let Some(legend) = &summary.legend {
        let _ = writeln!(out, "{}\n", escape(legend));
    }
    for caveat in &summary.caveats {
        let _ = writeln!(out, "> **{}:** {}\n", escape(&caveat.title), with_code(&caveat.text));
    }
    for log in &summary.logs {
        let _ = writeln!(out, "{}:\n\n{}\n", escape(&log.title), fenced(&log.lines.join("\n")));
    }
    if let Some(meta) = &summary.meta {
        let _ =
            writeln!(out, "{}{}\n", escape(meta), if summary.is_partial { " · **incomplete**" } else { "" });
    }
    for (heading, table) in &summary.tables {
        if let Some(heading) = heading {
            let _ = writeln!(out, "\n## {}\n", escape(heading));
        } else if !out.ends_with("\n\n") {
            // Without an empty line, a table would continue the one before it.
            out.push('\n');
        }
        push_table(&mut out, table);
    }
    if let Some(note) = &summary.burst_note {
        let _ = writeln!(out, "\n{note}");
    }
    if let Some((heading, table)) = &summary.by_size {
        let _ = writeln!(out, "\n{}:\n", escape(heading));
        push_table(&mut out, table);
    }
    let subjects =
        summary.subjects.iter().map(|(name, text)| format!("**{}**: {}", escape(name), with_code(text)));
    let runs = summary
        .runs
        .iter()
        .map(|run| format!("**{}**: {}", escape(&run.name), escape(&format!("{}, {}", run.id, run.when))));
    push_list(&mut out, "What was measured", runs.chain(subjects));
    push_list(&mut out, "Gates", summary.gates.iter().map(|result| escape(result)));
    let skipped = summary.skipped.iter().map(|(subject, reason)| escape(&format!("{subject}: {reason}")));
    push_list(&mut out, "Not measured", skipped);
    out.push_str("\n<details><summary>Findings, notes and the command</summary>\n");
    let changes = summary.changes.iter().map(ToString::to_string);
    let sentences = summary.findings.iter().cloned().chain(changes).chain(summary.settings.iter().cloned());
    push_list(&mut out, "In words", sentences.map(|sentence| escape(&sentence)));
    push_list(&mut out, "Notes on this run", summary.notes.iter().map(note));
    let _ = writeln!(out, "\n## Run it again\n\n{}\n\n</details>", fenced(&summary.command));
    // The file is also read in a terminal, which would obey an escape in a name.
    out.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "\u{fffd}")
}

/// A comparison may have many lines, and is read in a hurry.
fn with_bold_result(line: &Line) -> String {
    let question =
        if line.question.is_empty() { String::new() } else { format!("{}: ", escape(&line.question)) };
    format!("{question}**{}**{}", escape(&line.result), escape(&line.rest))
}

fn note(note: &Note) -> String {
    let name = match &note.code {
        Some(code) => format!("`{}`", code.replace('`', "")),
        None => escape(&note.title),
    };
    format!("{name}: {}", escape(&note.text))
}

/// A block of code. Its fence is longer than any run of backticks in the text, so the text cannot close it.
fn fenced(text: &str) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}\n{text}\n{fence}")
}

/// Escapes a text, but keeps the flags and keys that it has between backticks as code.
fn with_code(text: &str) -> String {
    let is_plain =
        |part: &str| !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || " -_.=\"".contains(c));
    let parts = text.split('`').zip([false, true].into_iter().cycle());
    parts
        .map(|(part, is_code)| if is_code && is_plain(part) { format!("`{part}`") } else { escape(part) })
        .collect()
}

/// A list of escaped items under a heading, or nothing if it has no items.
fn push_list(out: &mut String, heading: &str, items: impl IntoIterator<Item = String>) {
    for (index, item) in items.into_iter().enumerate() {
        if index == 0 {
            let _ = writeln!(out, "\n## {heading}\n");
        }
        let _ = writeln!(out, "- {item}");
    }
}

fn push_table(out: &mut String, table: &SummaryTable) {
    let head: Vec<String> = table.head.iter().map(|cell| escape(cell)).collect();
    let _ = writeln!(out, "| {} |", head.join(" | "));
    let rule: Vec<&str> =
        table.right_aligned.iter().map(|right| if *right { "--:" } else { ":--" }).collect();
    let _ = writeln!(out, "| {} |", rule.join(" | "));
    for row in &table.rows {
        let cells: Vec<String> = row
            .iter()
            .map(|(text, below)| match below.as_str() {
                "" => escape(text),
                below => format!("{}<br><sub>{}</sub>", escape(text), escape(below)),
            })
            .collect();
        let _ = writeln!(out, "| {} |", cells.join(" | "));
    }
}

/// Names from a record must neither break the table nor become markup.
fn escape(text: &str) -> String {
    text.chars().fold(String::with_capacity(text.len()), |mut out, c| {
        match c {
            '|' | '\\' | '`' | '*' | '_' | '[' | ']' | '#' | '~' | '$' => {
                out.push('\\');
                out.push(c);
            }
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '\n' | '\r' => out.push(' '),
            c => out.push(c),
        }
        out
    })
}
