//! A reason to doubt a figure.

use queuebench_model::Subject;
use serde::{Deserialize, Serialize};

use super::WarningCode;
use crate::{
    record,
    text::{and, capitalized, without_log},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "record::Warning", into = "record::Warning")]
pub struct Warning {
    /// `None` for a code of a later version.
    pub(crate) code: Option<WarningCode>,
    /// The code as the record writes it.
    pub(crate) spelling: String,
    pub subject: Option<String>,
    pub(crate) phase: Option<String>,
    /// It may quote a log.
    pub text: String,
}

impl Warning {
    pub fn new(code: WarningCode, subject: Option<&str>, text: String) -> Self {
        let subject = subject.map(str::to_owned);
        Self { code: Some(code), spelling: code.to_string(), subject, phase: None, text }
    }

    pub(crate) fn of_phase(code: WarningCode, subject: &Subject, phase: &str, text: String) -> Self {
        Self { phase: Some(phase.to_owned()), ..Self::new(code, Some(&subject.name), text) }
    }

    /// For a subject that shares its server.
    pub fn of_shared_server(subject: &Subject) -> Self {
        let text = format!(
            "{} shared a server with {}, so its memory is not its own. Run it alone to measure that.",
            subject.name,
            and(&subject.shares_server_with)
        );
        Self::new(WarningCode::MemoryShared, Some(&subject.name), text)
    }

    pub fn is(&self, code: WarningCode) -> bool {
        self.code == Some(code)
    }

    pub(crate) fn is_about(&self, subject: &Subject) -> bool {
        self.subject.as_ref() == Some(&subject.name)
    }

    /// Its text without the lines that it quotes of a log.
    pub(crate) fn words(&self) -> String {
        without_log(&self.text).0
    }

    /// Those lines.
    pub(crate) fn log(&self) -> Vec<String> {
        without_log(&self.text).1
    }

    pub(crate) fn title(&self) -> String {
        match self.code {
            Some(code) => code.title().to_owned(),
            None => capitalized(&self.spelling.replace('-', " ")),
        }
    }
}
