//! The TOML form of a `[[fault]]`, in which the parameters of a slow link or disk are keys next to `kind`.

use std::time::Duration;

use queuebench_messages::units::{Size, Span};
use queuebench_model::spelling;
use queuebench_testcontainers::Degradation;
use serde::de::{Error as _, IntoDeserializer as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{FaultAction, FaultKind, FaultTarget, ScheduledFault};
use crate::profile::any_case;
use crate::profile::subject_table::flat_settings;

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
    /// With `[workloads]`: the one whose client is killed. By default, each that sends at that time loses one.
    #[serde(skip_serializing_if = "Option::is_none")]
    workload: Option<String>,
    /// For `upgrade`: they replace all earlier ones. They may add only numbers, sizes, durations and switches.
    #[serde(skip_serializing_if = "Option::is_none")]
    server_settings: Option<toml::Table>,
    /// Only a load test writes it, for a fault of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
}

/// Reads the key `kind` into an action whose parameters are still empty. `try_from` fills them in from the other keys.
fn read_kind<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FaultAction, D::Error> {
    let word = String::deserialize(deserializer)?.to_ascii_lowercase();
    if word == FaultAction::UPGRADE {
        return Ok(FaultAction::Upgrade(String::new()));
    }
    if word == FaultAction::OWN {
        return Ok(FaultAction::Own(String::new()));
    }
    let kind: Result<_, serde::de::value::Error> = FaultKind::deserialize(word.into_deserializer());
    // serde's error ends with a list of the valid kinds, which lacks `upgrade`.
    kind.map(FaultAction::Basic)
        .map_err(|unknown| D::Error::custom(format!("{unknown}, `{}`", FaultAction::UPGRADE)))
}

fn write_kind<S: Serializer>(action: &FaultAction, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(action.name())
}

impl TryFrom<FaultTable> for ScheduledFault {
    type Error = String;

    fn try_from(table: FaultTable) -> Result<Self, String> {
        let is_own = matches!(table.kind, FaultAction::Own(_));
        if is_own != table.name.is_some() {
            return Err(
                "`name` and the kind own are only for the faults of `LoadTest::fault_with`".to_owned()
            );
        }
        if let Some(name) = table.name {
            return Ok(Self::new(table.at, FaultAction::Own(name)));
        }

        table.check_fault_of_client()?;
        let degradation = table.degradation()?;
        let action = match table.kind {
            FaultAction::Basic(kind) => table.basic_action(kind, degradation)?,
            _ => table.upgrade_action(degradation)?,
        };
        let server_settings = table.server_settings.as_ref().map(flat_settings).transpose()?;
        Ok(Self {
            at: table.at,
            action,
            target: table.target,
            duration: table.duration,
            child: table.child,
            workload: table.workload,
            server_settings,
        })
    }
}

const MISPLACED_DEGRADATION: &str =
    "`latency`, `jitter`, `loss` and `bandwidth` go with slow-link, `latency` also with slow-disk";

impl FaultTable {
    /// Fails if a fault that kills a client has `child`, `target` or `duration`, which apply only to servers, or if
    /// any other fault has `workload`.
    fn check_fault_of_client(&self) -> Result<(), String> {
        let kind = self.kind.name();
        if !self.kind.basic_kind().is_some_and(FaultKind::hits_client) {
            return match self.workload {
                Some(_) => {
                    Err(format!("`{kind}` hits the server of all workloads, so it takes no `workload`"))
                }
                None => Ok(()),
            };
        }
        if self.child.is_some() {
            return Err(format!("a {kind} hits a client, so it takes no `child`"));
        }
        if self.target.is_some() || self.duration.is_some() {
            return Err(format!("a {kind} takes no `target` and no `duration`"));
        }
        Ok(())
    }

    /// Reads `latency`, `jitter`, `loss` and `bandwidth`. Without any of them, the result is the default.
    fn degradation(&self) -> Result<Degradation, String> {
        let latency = self.latency.map(|span| span.0).unwrap_or_default();
        let jitter = self.jitter.map(|span| span.0).unwrap_or_default();
        if latency > LONGEST_DELAY || jitter > LONGEST_DELAY {
            return Err(format!("`latency` and `jitter` may be at most {}", Span(LONGEST_DELAY)));
        }
        let loss_ppm = self.loss.as_deref().map(loss_ppm).transpose()?.unwrap_or(0);
        let bandwidth = self.bandwidth.as_deref().map(bytes_per_s).transpose()?;
        Ok(Degradation { latency, jitter, loss_ppm, bandwidth })
    }

    /// Builds the action for any kind but an upgrade, and fails if the table has keys that do not go with `kind`. A
    /// slow link or disk gets its parameters from `degradation`.
    fn basic_action(&self, kind: FaultKind, degradation: Degradation) -> Result<FaultAction, &'static str> {
        let has_degradation = degradation != Degradation::default();
        let kind = match kind {
            FaultKind::SlowLink(_) => {
                if !has_degradation {
                    return Err("a slow-link needs `latency`, `jitter`, `loss` or `bandwidth`");
                }
                FaultKind::SlowLink(degradation)
            }
            FaultKind::SlowDisk(_) => {
                let only_latency = Degradation { latency: degradation.latency, ..Degradation::default() };
                if !has_degradation || degradation != only_latency {
                    return Err("a slow-disk takes a `latency`, for instance \"50ms\", and no other figure");
                }
                FaultKind::SlowDisk(degradation.latency)
            }
            _ if has_degradation => return Err(MISPLACED_DEGRADATION),
            other => other,
        };
        if self.version.is_some() {
            return Err("`version` goes with upgrade");
        }
        if self.server_settings.is_some() {
            return Err("`server_settings` goes with upgrade");
        }
        Ok(FaultAction::Basic(kind))
    }

    /// Builds the action of an upgrade. Fails without a `version`, or with keys that do not go with an upgrade.
    fn upgrade_action(&self, degradation: Degradation) -> Result<FaultAction, &'static str> {
        if degradation != Degradation::default() {
            return Err(MISPLACED_DEGRADATION);
        }
        let Some(release) = &self.version else {
            return Err("an upgrade needs a `version`, for instance \"2.12.1\"");
        };
        if !matches!(self.target, None | Some(FaultTarget::All | FaultTarget::Server(_))) {
            return Err("an upgrade changes all members, so its `target` can only name a server");
        }
        Ok(FaultAction::Upgrade(release.clone()))
    }

    /// Sets the keys `latency`, `jitter`, `loss` and `bandwidth` from `degradation`, leaving out those without an
    /// effect.
    fn set_degradation(&mut self, degradation: Degradation) {
        if !degradation.latency.is_zero() {
            self.latency = Some(Span(degradation.latency));
        }
        if !degradation.jitter.is_zero() {
            self.jitter = Some(Span(degradation.jitter));
        }
        if degradation.loss_ppm > 0 {
            self.loss = Some(format!("{}%", f64::from(degradation.loss_ppm) / PPM_PER_PERCENT));
        }
        if let Some(bytes) = degradation.bandwidth {
            self.bandwidth = Some(format!("{}/s", Size(bytes)));
        }
    }
}

/// Reads a share like `0.5%` as parts per million.
#[expect(clippy::cast_possible_truncation, reason = "at most a million")]
fn loss_ppm(text: &str) -> Result<u32, String> {
    let number = text.strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
    match number {
        Some(percent) if (0.0..=100.0).contains(&percent) => Ok((percent * PPM_PER_PERCENT).round() as u32),
        _ => Err(format!("`loss` is {text:?}; want a share from \"0%\" to \"100%\"")),
    }
}

/// Reads a bandwidth like `1MiB/s`.
fn bytes_per_s(text: &str) -> Result<u64, String> {
    if let Some((amount, time)) = text.split_once('/')
        && spelling::nanoseconds(time.trim()) == Some(1e9)
        // On a link, `Mb` and a bare number may mean bits.
        && amount.trim_end().ends_with('B')
        && let Ok(Size(bytes)) = amount.parse()
        && bytes > 0
    {
        return Ok(bytes);
    }
    Err(format!("`bandwidth` is {text:?}; want bytes a second, like \"1MiB/s\""))
}

impl From<ScheduledFault> for FaultTable {
    fn from(fault: ScheduledFault) -> Self {
        let mut table = Self {
            at: fault.at,
            kind: fault.action.clone(),
            target: fault.target,
            duration: fault.duration,
            latency: None,
            jitter: None,
            loss: None,
            bandwidth: None,
            version: None,
            child: fault.child,
            workload: fault.workload,
            server_settings: None,
            name: None,
        };
        match fault.action {
            FaultAction::Basic(FaultKind::SlowLink(degradation)) => table.set_degradation(degradation),
            FaultAction::Basic(FaultKind::SlowDisk(latency)) => {
                table.set_degradation(Degradation { latency, ..Degradation::default() });
            }
            FaultAction::Basic(_) => {}
            FaultAction::Upgrade(release) => table.version = Some(release),
            FaultAction::Own(name) => table.name = Some(name),
        }
        if let Some(settings) = fault.server_settings {
            table.server_settings =
                Some(settings.into_iter().map(|(key, value)| (key, value.into())).collect());
        }
        table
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
            ("kind = 'kill'; workload = 'export'", "takes no `workload`"),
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
