//! The TOML form of a `[[fault]]`, in which the parameters of a slow link or disk are keys next to `kind`.

use std::time::Duration;

use queuebench_model::spelling;
use queuebench_testcontainers::Degradation;
use serde::de::{Error as _, IntoDeserializer as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{FaultAction, FaultKind, FaultTarget, ScheduledFault};
use crate::profile::any_case;
use crate::profile::subject_table::flat_settings;
use crate::units::{Size, Span};

/// Anything slower is a cut or a stall.
const LONGEST_DELAY: Duration = Duration::from_secs(10);
const PPM_PER_PERCENT: f64 = 10_000.0;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FaultTable {
    /// Counted from the start of the load, with its warm-up phases. Faults on one server or cluster must not overlap.
    at: Span,
    /// One of the kinds below, or `upgrade`.
    #[serde(deserialize_with = "read_kind", serialize_with = "write_kind")]
    kind: FaultAction,
    /// `all` (default), `leader`, `follower`, `random`, `minority` (with the leader), `majority` (followers first), or a
    /// server like `kafka`.
    #[serde(default, deserialize_with = "any_case::given", skip_serializing_if = "Option::is_none")]
    target: Option<FaultTarget>,
    /// How long it lasts. Restarts, upgrades and killed clients have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    duration: Option<Span>,
    /// For `slow-link`, in each direction, and for `slow-disk`, for each flush.
    #[serde(skip_serializing_if = "Option::is_none")]
    latency: Option<Span>,
    /// For `slow-link`.
    #[serde(skip_serializing_if = "Option::is_none")]
    jitter: Option<Span>,
    /// For `slow-link`, like `"1%"`. A loss stalls the connection for 200 ms, as a retransmission does.
    #[serde(skip_serializing_if = "Option::is_none")]
    loss: Option<String>,
    /// For `slow-link`, like `"1MiB/s"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    bandwidth: Option<String>,
    /// For `upgrade`: the release to go to.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    /// The side of a dual write that the fault hits.
    #[serde(skip_serializing_if = "Option::is_none")]
    child: Option<String>,
    /// For `upgrade`: they replace all earlier ones. They may add only numbers, sizes, durations and switches.
    #[serde(skip_serializing_if = "Option::is_none")]
    server_settings: Option<toml::Table>,
    /// Only a load test writes it, for a fault of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
}

/// Reads the word alone. The other keys then fill in the action's parameters.
fn read_kind<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FaultAction, D::Error> {
    let word = String::deserialize(deserializer)?.to_ascii_lowercase();
    if word == FaultAction::UPGRADE {
        return Ok(FaultAction::Upgrade(String::new()));
    }
    if word == FaultAction::OWN {
        return Ok(FaultAction::Own(String::new()));
    }
    let kind: Result<_, serde::de::value::Error> = FaultKind::deserialize(word.into_deserializer());
    kind.map(FaultAction::Basic)
        .map_err(|unknown| D::Error::custom(format!("{unknown}, `{}`", FaultAction::UPGRADE)))
}

fn write_kind<S: Serializer>(action: &FaultAction, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(action.name())
}

impl TryFrom<FaultTable> for ScheduledFault {
    type Error = String;

    fn try_from(table: FaultTable) -> Result<Self, String> {
        let FaultTable {
            at,
            kind: word,
            target,
            duration,
            latency,
            jitter,
            loss,
            bandwidth,
            version,
            child,
            server_settings,
            name,
        } = table;
        match (&word, name) {
            (FaultAction::Own(_), Some(name)) => return Ok(Self::new(at, FaultAction::Own(name))),
            (FaultAction::Own(_), None) | (_, Some(_)) => {
                return Err(
                    "`name` and the kind own are only for the faults of `LoadTest::fault_with`".to_owned()
                );
            }
            (_, None) => {}
        }
        let kind = word.basic_kind();
        let hits_client = kind.is_some_and(FaultKind::hits_client);
        if hits_client && child.is_some() {
            return Err(format!("a {} hits a client, so it takes no `child`", word.name()));
        }
        let [latency, jitter] = [latency, jitter].map(|span| span.map_or(Duration::ZERO, |span| span.0));
        if latency.max(jitter) > LONGEST_DELAY {
            return Err(format!("`latency` and `jitter` may be at most {}", Span(LONGEST_DELAY)));
        }
        if hits_client && (target.is_some() || duration.is_some()) {
            return Err(format!("a {} takes no `target` and no `duration`", word.name()));
        }
        let loss_ppm = loss.as_deref().map_or(Ok(0), loss_ppm)?;
        let link = Degradation {
            latency,
            jitter,
            loss_ppm,
            bandwidth: bandwidth.as_deref().map(bytes_per_s).transpose()?,
        };
        let none = Degradation::default();
        let kind = match kind {
            Some(FaultKind::SlowLink(_)) if link != none => Ok(Some(FaultKind::SlowLink(link))),
            Some(FaultKind::SlowLink(_)) => {
                Err("a slow-link needs `latency`, `jitter`, `loss` or `bandwidth`")
            }
            Some(FaultKind::SlowDisk(_)) if link != none && link == (Degradation { latency, ..none }) => {
                Ok(Some(FaultKind::SlowDisk(latency)))
            }
            Some(FaultKind::SlowDisk(_)) => {
                Err("a slow-disk takes a `latency`, for instance \"50ms\", and no other figure")
            }
            other if link == none => Ok(other),
            _ => Err(
                "`latency`, `jitter`, `loss` and `bandwidth` go with slow-link, `latency` also with slow-disk",
            ),
        }?;
        let action = match (kind, version) {
            (Some(kind), None) => FaultAction::Basic(kind),
            (Some(_), Some(_)) => return Err("`version` goes with upgrade".to_owned()),
            (None, None) => {
                return Err("an upgrade needs a `version`, for instance \"2.12.1\"".to_owned());
            }
            (None, Some(release)) => {
                if !matches!(target, None | Some(FaultTarget::All | FaultTarget::Server(_))) {
                    return Err(
                        "an upgrade changes all members, so its `target` can only name a server".to_owned()
                    );
                }
                FaultAction::Upgrade(release)
            }
        };
        if server_settings.is_some() && matches!(action, FaultAction::Basic(_)) {
            return Err("`server_settings` goes with upgrade".to_owned());
        }
        let server_settings = server_settings.as_ref().map(flat_settings).transpose()?;
        Ok(Self { at, action, target, duration, child, server_settings })
    }
}

#[expect(clippy::cast_possible_truncation, reason = "at most a million")]
fn loss_ppm(text: &str) -> Result<u32, String> {
    let percent = text.strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
    let percent = percent.filter(|percent| (0.0..=100.0).contains(percent));
    let percent =
        percent.ok_or_else(|| format!("`loss` is {text:?}; want a share from \"0%\" to \"100%\""))?;
    Ok((percent * PPM_PER_PERCENT).round() as u32)
}

fn bytes_per_s(text: &str) -> Result<u64, String> {
    let size = text.split_once('/').filter(|(_, time)| spelling::nanoseconds(time.trim()) == Some(1e9));
    // On a link, `Mb` and a bare number may mean bits.
    let size = size.map(|(size, _)| size).filter(|size| size.trim_end().ends_with('B'));
    let size = size.and_then(|size| size.parse::<Size>().ok()).filter(|size| size.0 > 0);
    size.map(|size| size.0)
        .ok_or_else(|| format!("`bandwidth` is {text:?}; want bytes a second, like \"1MiB/s\""))
}

impl From<ScheduledFault> for FaultTable {
    fn from(fault: ScheduledFault) -> Self {
        let version = fault.release().map(str::to_owned);
        let ScheduledFault { at, action, target, duration, child, server_settings } = fault;
        let server_settings =
            server_settings.map(|all| all.into_iter().map(|(key, value)| (key, value.into())).collect());
        let name = if let FaultAction::Own(name) = &action { Some(name.clone()) } else { None };
        let link = match action.basic_kind() {
            Some(FaultKind::SlowLink(link)) => link,
            Some(FaultKind::SlowDisk(latency)) => Degradation { latency, ..Degradation::default() },
            _ => Degradation::default(),
        };
        let [latency, jitter] =
            [link.latency, link.jitter].map(|time| (!time.is_zero()).then_some(Span(time)));
        let loss = (link.loss_ppm > 0).then(|| format!("{}%", f64::from(link.loss_ppm) / PPM_PER_PERCENT));
        let bandwidth = link.bandwidth.map(|bytes| format!("{}/s", Size(bytes)));
        Self {
            at,
            kind: action,
            target,
            duration,
            latency,
            jitter,
            loss,
            bandwidth,
            version,
            child,
            server_settings,
            name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(keys: &str) -> Result<ScheduledFault, toml::de::Error> {
        toml::from_str(&format!("at = '1s'\n{}", keys.replace("; ", "\n")))
    }

    #[test]
    fn slow_link_settings_round_trip_to_a_shard() {
        let fault =
            read("kind = 'slow-link'; latency = '20ms'; loss = '0.5%'; bandwidth = '1MiB/s'").unwrap();
        let latency = Duration::from_millis(20);
        let wanted =
            Degradation { latency, loss_ppm: 5_000, bandwidth: Some(1 << 20), ..Degradation::default() };
        assert!(fault.is(FaultKind::SlowLink(wanted)), "{fault:?}");
        assert_eq!(serde_json::from_value::<ScheduledFault>(serde_json::json!(fault)).unwrap(), fault);
    }

    #[test]
    fn a_figure_that_is_missing_or_out_of_place_is_named() {
        for (keys, wanted) in [
            ("kind = 'kill-consumer'; target = 'leader'", "takes no `target`"),
            ("kind = 'slow-link'", "needs `latency`"),
            ("kind = 'slow-disk'; loss = '1%'", "takes a `latency`"),
            ("kind = 'kill'; jitter = '1ms'", "go with slow-link"),
            ("kind = 'slow-link'; loss = '101%'", "want a share"),
            ("kind = 'slow-link'; bandwidth = '1MiB'", "want bytes a second"),
            ("kind = 'slow-disk'; latency = '1h'", "at most 10s"),
        ] {
            let error = read(keys).unwrap_err().to_string();
            assert!(error.contains(wanted), "{keys}: {error}");
        }
    }
}
