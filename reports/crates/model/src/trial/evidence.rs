//! The messages of a trial that were lost, repeated, altered, reordered or held.
//!
//! A trial's process hands over all of it. The runner moves the single messages to a file, and the record
//! keeps where in time they lie.

use serde::{Deserialize, Serialize};

use super::Trial;

/// What became of a message, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    Lost,
    Altered,
    /// Acknowledged, and first received after a later one of its key, against a promise of order.
    Reordered,
    /// Not received, and it may be lost or held.
    Missing,
    /// Not received, while the queue still held messages.
    Held,
    Repeated,
}

impl Fate {
    pub const ALL: [Self; 6] =
        [Self::Lost, Self::Altered, Self::Reordered, Self::Missing, Self::Held, Self::Repeated];

    pub fn word(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Altered => "altered",
            Self::Reordered => "reordered",
            Self::Missing => "missing",
            Self::Held => "held",
            Self::Repeated => "repeated",
        }
    }

    /// Whether such a message is placed by its acknowledgement. The others may have none, and are placed by their send.
    pub fn is_acknowledged(self) -> bool {
        !matches!(self, Self::Altered | Self::Repeated)
    }
}

/// Messages with one fate that lie close together. All times are seconds since the load began.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stretch {
    pub fate: Fate,
    pub count: u64,
    /// `None` if their times are not known.
    pub time_s: Option<[f64; 2]>,
}

/// One line of the file. A pair of times is a window that holds the true time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MessageEvidence {
    pub fate: Fate,
    pub id: Option<String>,
    pub producer: Option<u16>,
    pub sequence: Option<u64>,
    pub key: Option<String>,
    /// From 1; only in a load with several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u16>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    pub sent_s: Option<[f64; 2]>,
    pub acknowledged_s: Option<[f64; 2]>,
    pub deliveries: Vec<DeliveryEvidence>,
}

/// What is known of one delivery.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeliveryEvidence {
    pub to: String,
    pub outcome: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// They cover all messages, also those that the file has no room for.
    pub stretches: Vec<Stretch>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<MessageEvidence>,
    /// Where the messages went, below the run's folder.
    pub file: Option<String>,
}

impl Evidence {
    pub fn gravest(&self) -> Option<Fate> {
        self.stretches.iter().map(|stretch| stretch.fate).min()
    }

    pub fn count(&self, fate: Fate) -> u64 {
        self.stretches_with(fate).map(|stretch| stretch.count).sum()
    }

    pub fn stretches_with(&self, fate: Fate) -> impl Iterator<Item = &Stretch> {
        self.stretches.iter().filter(move |stretch| stretch.fate == fate)
    }
}

impl Trial {
    pub fn add_evidence(&mut self, mut more: Evidence) {
        let known = self.evidence.take().unwrap_or_default();
        more.stretches.splice(0..0, known.stretches);
        more.messages.splice(0..0, known.messages);
        if !more.stretches.is_empty() {
            self.evidence = Some(more);
        }
    }
}
