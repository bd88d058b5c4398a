//! What a message's body is made of.

use std::borrow::Cow;
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use queuebench_messages::envelope;
use queuebench_messages::message::MAX_PAYLOAD_BYTES;
use queuebench_messages::units::{Size, numbers_as_text};
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{ProfileError, Recording, RunnerFiles};

mod mix;

pub(super) use mix::Content;
pub use mix::Mix;
use mix::SizesTable;

/// The body of every message. Sizes are of the whole payload, envelope included.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Payload {
    /// Seeded bytes, the same in every message.
    Fixed {
        /// Bytes per message.
        size: Size,
    },
    /// Seeded bytes from a pool of different bodies. `random_ratio` of each body is random and the rest is zeros, which
    /// sets how well it compresses.
    Random {
        /// Bytes per message.
        size: Size,
        /// Share of random bytes, 0 to 1.
        random_ratio: f64,
    },
    /// Looks like a JSON document, compresses like one.
    Json {
        /// Bytes per message.
        size: Size,
    },
    /// The content of a file, the same in every message.
    File {
        /// Relative to the profile's file.
        path: PathBuf,
        /// Bytes per message; the content is cut or repeated to fit. By default the content is sent as it is.
        #[serde(skip_serializing_if = "Option::is_none")]
        size: Option<Size>,
    },
    /// As recorded in the trace.
    Trace {
        /// The trace's path, as a shorthand for `[workload.trace]`. Parsing moves it there.
        #[serde(skip_serializing_if = "Option::is_none")]
        path: Option<PathBuf>,
        /// Bytes per message; each recorded payload is cut or repeated to fit. By default each is sent as it is.
        #[serde(skip_serializing_if = "Option::is_none")]
        size: Option<Size>,
    },
    /// `fixed`, `random` or `json` with several sizes. Each message's size is drawn from the seed.
    #[serde(untagged)]
    Mixed(Mix),
}

impl Payload {
    /// The size of every message, or the largest of a mix. `None` if the profile states none.
    pub fn size(&self) -> Option<Size> {
        match self {
            Self::Fixed { size } | Self::Random { size, .. } | Self::Json { size } => Some(*size),
            Self::File { size, .. } | Self::Trace { size, .. } => *size,
            Self::Mixed(mix) => mix.sizes().last(),
        }
    }

    /// The mean size of a message. `None` if the profile states no size.
    pub(crate) fn mean_size(&self) -> Option<Size> {
        match self {
            #[expect(clippy::cast_possible_truncation, reason = "between the sizes of the mix")]
            Self::Mixed(mix) => Some(Size(mix.mean_bytes().round() as u64)),
            _ => self.size(),
        }
    }

    /// Returns the payload from which the plan makes its bodies, given where the `stamp` travels.
    ///
    /// The plan always subtracts the envelope's length from the stated size. With the stamp in a header, no envelope
    /// precedes the body, so this adds that length first, and the body gets the full stated size.
    pub fn for_stamp(&self, stamp: envelope::Stamp) -> Self {
        let added = if stamp.is_in_body() { 0 } else { envelope::LEN as u64 };
        let mut payload = self.clone();
        match &mut payload {
            Self::Fixed { size }
            | Self::Random { size, .. }
            | Self::Json { size }
            | Self::File { size: Some(size), .. }
            | Self::Trace { size: Some(size), .. } => size.0 += added,
            Self::File { size: None, .. } | Self::Trace { size: None, .. } => {}
            Self::Mixed(mix) => {
                mix.sizes = mix.sizes.iter().map(|(size, share)| (Size(size.0 + added), *share)).collect();
            }
        }
        payload
    }

    /// The length of the longest message with this payload, envelope included. Reads the payload file.
    ///
    /// # Errors
    /// When the file cannot be read or is too long for a message.
    pub(super) fn longest(&self, trace: Option<&Recording>) -> Result<Size, ProfileError> {
        // The file is read even if the size is stated, so that its errors come before the run.
        let content = self.read_file()?;
        if let Some(size) = self.size() {
            return Ok(size);
        }
        let body_bytes = match (content, trace) {
            (Some(content), _) => content.len(),
            (None, Some(trace)) => trace.longest(),
            (None, None) => 0,
        };
        Ok(Size((body_bytes + envelope::LEN) as u64))
    }

    /// Reads the payload's file as a body, cut or repeated to the stated size. Returns `None` for a payload that is no
    /// file.
    ///
    /// # Errors
    /// When it cannot be read or is too long for a message.
    pub fn read_file(&self) -> Result<Option<Bytes>, ProfileError> {
        let Self::File { path, size } = self else { return Ok(None) };
        match read_body(path, *size) {
            Ok(body) => Ok(Some(body)),
            Err(reason) => Err(ProfileError::unreadable(&path.display().to_string(), &reason)),
        }
    }
}

/// Reads a file as the body of a message of `size`. With `None`, the whole file is the body.
fn read_body(path: &Path, size: Option<Size>) -> Result<Bytes, String> {
    // Read no more than one message's worth: a device or a pipe may have no end.
    let most = size.unwrap_or(Size(MAX_PAYLOAD_BYTES));
    let file = File::open(RunnerFiles::locate(path)).map_err(|error| error.to_string())?;
    let mut content = Vec::new();
    file.take(most.0).read_to_end(&mut content).map_err(|error| error.to_string())?;

    if let Some(size) = size
        && content.is_empty()
    {
        return Err(format!("it is empty, so it cannot be repeated to {size}"));
    }
    if size.is_none() && (content.len() + envelope::LEN) as u64 > most.0 {
        return Err(format!("its bytes make a message of more than {most}; `size` takes a part of them"));
    }
    Ok(fitted(&content, size).into_owned().into())
}

/// Cuts or repeats `content` to the length of the body in a message of `size`, which includes the envelope. Returns the
/// content unchanged if `size` is `None` or the content is empty.
#[inline]
pub fn fitted(content: &[u8], size: Option<Size>) -> Cow<'_, [u8]> {
    let Some(size) = size else { return content.into() };
    let length = usize::try_from(size.0).unwrap_or(usize::MAX).saturating_sub(envelope::LEN);
    if length <= content.len() {
        content[..length].into()
    } else {
        content.iter().copied().cycle().take(length).collect()
    }
}

/// The table form of a payload.
#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
enum PayloadTable {
    Fixed {
        size: Option<Size>,
        sizes: Option<SizesTable>,
    },
    Random {
        size: Option<Size>,
        sizes: Option<SizesTable>,
        #[serde(default = "all_random")]
        random_ratio: f64,
    },
    Json {
        size: Option<Size>,
        sizes: Option<SizesTable>,
    },
    File {
        path: PathBuf,
        size: Option<Size>,
    },
    Trace {
        path: Option<PathBuf>,
        size: Option<Size>,
    },
}

impl PayloadTable {
    fn into_payload(self) -> Result<Payload, String> {
        let (content, size, sizes) = match self {
            Self::Fixed { size, sizes } => (Content::Fixed, size, sizes),
            Self::Random { size, sizes, random_ratio } => (Content::Random { random_ratio }, size, sizes),
            Self::Json { size, sizes } => (Content::Json, size, sizes),
            Self::File { path, size } => return Ok(Payload::File { path, size }),
            Self::Trace { path, size } => return Ok(Payload::Trace { path, size }),
        };
        match (size, sizes) {
            (Some(size), None) => Ok(content.with_size(size)),
            (None, Some(sizes)) => Mix::from_table(content, sizes).map(Payload::Mixed),
            (Some(_), Some(_)) => Err("give either `size` or `sizes`".to_owned()),
            (None, None) => Err("the payload needs `size`, like \"256B\", or `sizes`".to_owned()),
        }
    }
}

fn all_random() -> f64 {
    1.0
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct SizeOrTable;

        impl<'de> Visitor<'de> for SizeOrTable {
            type Value = Payload;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a size like \"256B\" or a table like { kind = \"json\", size = \"256B\" }")
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Payload, E> {
                Ok(Payload::Random { size: text.parse().map_err(E::custom)?, random_ratio: 1.0 })
            }

            numbers_as_text!();

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Payload, A::Error> {
                let table = PayloadTable::deserialize(MapAccessDeserializer::new(map))?;
                table.into_payload().map_err(A::Error::custom)
            }
        }

        deserializer.deserialize_any(SizeOrTable)
    }
}
