//! The manual holds together: its links lead somewhere, every page can be reached, and its commands and profiles parse.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser as _;
use clap::error::ErrorKind;
use queuebench::internal::cli::Cli;
use queuebench_harness::profile::Profile;

/// Folders that a build or a run fills.
const GENERATED: [&str; 7] = ["target", "runs", "node_modules", "venv", "vendor", "corpus", "results"];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().expect("the workspace exists")
}

/// The text files below `folder`, with their content.
pub(crate) fn texts(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder can be listed").flatten() {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        let is_hidden = name.starts_with('.') && ![".ci", ".github", ".cargo"].contains(&&*name);
        if is_hidden || GENERATED.contains(&&*name) || path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            found.extend(texts(&path));
        } else if let Ok(text) = fs::read_to_string(&path) {
            found.push((path, text));
        }
    }
    found
}

fn pages(folder: &Path) -> impl Iterator<Item = (PathBuf, String)> + use<> {
    texts(folder).into_iter().filter(|(path, _)| path.extension().is_some_and(|ending| ending == "md"))
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|&c| c.is_alphanumeric() || "-_".contains(c)).collect()
}

/// The file that a link on `page` leads to, if it exists and has the link's anchor.
fn follow(page: &Path, link: &str) -> Option<PathBuf> {
    let (file, wanted) = link.split_once('#').unwrap_or((link, ""));
    let target =
        if file.is_empty() { page.to_owned() } else { page.parent()?.join(file).canonicalize().ok()? };
    let has_anchor = wanted.is_empty()
        || fs::read_to_string(&target)
            .ok()?
            .lines()
            .any(|line| line.starts_with('#') && anchor(line) == wanted);
    has_anchor.then_some(target)
}

fn local_links(text: &str) -> impl Iterator<Item = &str> {
    let links = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    links.filter(|link| !link.contains("://"))
}

/// The arguments of a shell line that starts the program, up to a comment, a pipe or a redirection.
fn arguments(line: &str) -> Option<Vec<String>> {
    let line = line.trim().replace("cargo compare-queues", "queuebench compare queues");
    let programs = ["queuebench ", "cargo queuebench ", "cargo journeys ", "cargo incremental "];
    let rest = programs.iter().find_map(|program| line.strip_prefix(program))?;
    // A line of `Cargo.toml`.
    if rest.starts_with('=') {
        return None;
    }
    let words = shlex::split(rest).unwrap_or_else(|| panic!("a quote is not closed: {line}"));
    Some(words.into_iter().take_while(|word| !["|", ">", "&", "&&", "…"].contains(&word.as_str())).collect())
}

#[test]
fn every_link_leads_to_a_file_and_its_heading() {
    let mut broken = Vec::new();
    for (page, text) in pages(&root()) {
        let dead = local_links(&text).filter(|link| follow(&page, link).is_none());
        broken.extend(dead.map(|link| format!("{}: {link}", page.display())));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn messages_comments_and_scripts_name_pages_that_exist() {
    let (mut named, mut broken) = (0, Vec::new());
    for (file, text) in texts(&root()) {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.-_#".contains(c));
        let paths = words.map(|word| word.trim_start_matches("../").trim_end_matches('.'));
        for path in paths.filter(|path| path.starts_with("docs/") && path.contains(".md")) {
            named += 1;
            if follow(&root().join("README.md"), path).is_none() {
                broken.push(format!("{}: {path}", file.display()));
            }
        }
    }
    assert!(named > 20 && broken.is_empty(), "of {named}: {broken:#?}");
}

#[test]
fn the_readme_leads_to_every_page() {
    let mut unreached: BTreeSet<_> = pages(&root().join("docs")).map(|(page, _)| page).collect();
    let mut next = vec![root().join("README.md")];
    while let Some(page) = next.pop() {
        let text = fs::read_to_string(&page).unwrap();
        let targets = local_links(&text).filter_map(|link| follow(&page, link));
        next.extend(targets.filter(|target| unreached.remove(target)));
    }
    assert!(unreached.is_empty(), "{unreached:#?}");
}

#[test]
fn every_documented_command_parses() {
    let (mut commands, mut refused) = (0, Vec::new());
    for (page, text) in pages(&root()) {
        let mut is_fenced = false;
        for line in text.replace("\\\n", " ").lines() {
            is_fenced ^= line.starts_with("```");
            let is_block = is_fenced || line.starts_with("    ");
            let code = if is_block { vec![line] } else { line.split('`').skip(1).step_by(2).collect() };
            for arguments in code.into_iter().filter_map(arguments) {
                commands += 1;
                let Err(error) = Cli::try_parse_from(["queuebench".to_owned()].iter().chain(&arguments))
                else {
                    continue;
                };
                // A sentence may name a command without its arguments.
                let is_named = !is_block
                    && matches!(
                        error.kind(),
                        ErrorKind::MissingRequiredArgument
                            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
                    );
                if error.use_stderr() && !is_named {
                    refused.push(format!("{}: {}\n{error}", page.display(), arguments.join(" ")));
                }
            }
        }
    }
    assert!(commands > 50 && refused.is_empty(), "of {commands}:\n{}", refused.join("\n"));
}

#[test]
fn every_documented_profile_parses() {
    let mut profiles = 0;
    for (page, text) in pages(&root()) {
        let blocks = text.split("```").filter_map(|block| block.strip_prefix("toml\n"));
        for profile in blocks.filter(|block| block.starts_with("name = ")) {
            profiles += 1;
            Profile::parse(profile, &page.display().to_string()).unwrap();
        }
    }
    assert!(profiles >= 5, "{profiles}");
}
