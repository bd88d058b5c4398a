//! A summary in Markdown: the answer, its caveats, the table, notes and the skipped subjects.

use std::fmt::Write as _;

use crate::{
    conclusion::caveats::{self, Caveat},
    record::Run,
    words::{
        answer::{Line, sentences},
        summary_table::SummaryTable,
    },
};

pub(super) fn summary(run: &Run) -> String {
    let said = sentences(run);
    let lines = said.lines();
    let placed = caveats::place(run, lines.iter().any(|line| line.is_open));
    let mut out = String::new();
    let compared =
        if run.compared.is_empty() { String::new() } else { format!("compare {} · ", run.compared) };
    let _ = writeln!(out, "# {}{}\n", escape(&compared), escape(run.profile_name()));
    for failed in run.gates.iter().filter(|result| !result.holds) {
        let _ = writeln!(out, "> **Gate failed:** {}\n", escape(&failed.to_string()));
    }
    push_answer(&mut out, &lines, &placed.caveats);
    let _ = writeln!(
        out,
        "{} cores · seed {} · {}{}\n",
        run.environment.cores,
        run.seed,
        escape(&run.started_at),
        if run.partial { " · **incomplete**" } else { "" }
    );
    push_table(&mut out, &SummaryTable::of(run));
    if let Some(note) = crate::words::hold::burst_note(run) {
        let _ = writeln!(out, "\n{note}");
    }
    if !run.gates.is_empty() {
        out.push_str("\n## Gates\n\n");
        for result in &run.gates {
            let _ = writeln!(out, "- {}", escape(&result.to_string()));
        }
    }
    push_list(&mut out, "In words", said.details(run));
    if !placed.notes.is_empty() {
        out.push_str("\n## Notes on this run\n\n");
        for warning in placed.notes {
            let _ = writeln!(out, "- `{}`: {}", warning.code.replace('`', ""), escape(&warning.text));
        }
    }
    if !run.skipped.is_empty() {
        out.push_str("\n## Not measured\n\n");
        for skipped in &run.skipped {
            let _ = writeln!(out, "- {}: {}", escape(&skipped.subject), escape(&skipped.reason));
        }
    }
    push_command(&mut out, run);
    out
}

pub(crate) fn push_answer(out: &mut String, lines: &[Line], caveats: &[Caveat]) {
    for line in lines {
        let _ = writeln!(out, "- {}", escape(&line.to_string()));
    }
    out.push('\n');
    for Caveat { title, text } in caveats {
        let _ = writeln!(out, "> **{}:** {}\n", escape(title), with_code(text));
    }
}

/// Escapes a text, but keeps the flags and keys that it has between backticks as code.
fn with_code(text: &str) -> String {
    let is_plain =
        |part: &str| !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || " -_.".contains(c));
    let parts = text.split('`').zip([false, true].into_iter().cycle());
    parts
        .map(|(part, is_code)| if is_code && is_plain(part) { format!("`{part}`") } else { escape(part) })
        .collect()
}

/// A list under a heading, or nothing if it has no items.
pub(crate) fn push_list(out: &mut String, heading: &str, items: impl IntoIterator<Item = String>) {
    for (index, item) in items.into_iter().enumerate() {
        if index == 0 {
            let _ = writeln!(out, "\n## {heading}\n");
        }
        let _ = writeln!(out, "- {}", escape(&item));
    }
}

pub(crate) fn push_table(out: &mut String, table: &SummaryTable) {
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

pub(crate) fn push_command(out: &mut String, run: &Run) {
    // The fence is longer than any run of backticks in the command, so the command cannot close it.
    let longest = run.command.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    let _ = writeln!(out, "\n## Run it again\n\n{fence}\n{}\n{fence}", run.command);
}

/// Names from a record must neither break the table nor become markup.
pub(crate) fn escape(text: &str) -> String {
    text.chars().fold(String::with_capacity(text.len()), |mut out, c| {
        match c {
            '|' | '\\' | '`' | '*' | '_' | '[' | ']' | '#' => {
                out.push('\\');
                out.push(c);
            }
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '\n' | '\r' => out.push(' '),
            c => out.push(c),
        }
        out
    })
}
