//! Measures the bytes written to the disk that holds the servers' data.
//!
//! No process is charged for the file system's journal, and the kernel may charge a process 2 MiB for a small write. So
//! only the device's own counter is fair to all servers. Subjects run one at a time, so what the device writes beyond
//! its idle rate counts as the current subject's.
//!
//! A page that waits in the page cache counts as written. Otherwise a subject that does not flush would be charged
//! nothing, and the next one would pay for it. The kernel tells the number of such pages only for the whole machine. So
//! the counters of the subject's processes serve to check that the figure is neither too high nor too low.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant};

use queuebench_harness::clock::{self, Nanos};
use queuebench_os::disk::{BlockDevice, DiskWrites};

use super::charged::Counters;

/// The length of one measurement of the idle rate. An idle Kafka flushes once in this time.
const IDLE_STEP: Duration = Duration::from_millis(500);
/// The least and the most steps of a measurement. The calmest step counts, since the file system's journal may still be
/// writing for an earlier trial.
const IDLE_STEPS: RangeInclusive<u32> = 2..=8;
/// Above this rate, a server may still be filling its files after its start. So the measurement goes on.
const CALM_BYTES_PER_S: f64 = 1e6;
/// After so long, the idle rate is measured again.
const IDLE_AGE_MAX: Duration = Duration::from_secs(60);
/// If others cause more than this share of the writes, what is left says little about the subject.
const OTHERS_SHARE_MAX: f64 = 0.2;

#[derive(Clone, Debug)]
pub(crate) struct Device {
    disk: BlockDevice,
    /// A loop device writes to a file, which looks like the work of another process.
    is_loop: bool,
    idle_bytes_per_s: f64,
    idle_measured: Option<Instant>,
}

/// Running totals in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    pub(super) at: Nanos,
    /// What the device has written, and what waits for it.
    pub(super) taken: u64,
    /// The part of `taken` that waits.
    pub(super) waiting: u64,
    /// What the kernel has charged all processes of the machine.
    pub(super) charged_to_all: u64,
    /// The write counters of the subject's processes; `None` if we may not read them.
    pub(super) of_subject: Option<Counters>,
}

impl Device {
    /// Finds the device that holds `folder`. Returns `None` if none is known, as for a folder in memory or on the
    /// network.
    pub(crate) fn under(folder: &Path) -> Option<Self> {
        let disk = BlockDevice::under(folder)?;
        Some(Self { is_loop: disk.is_loop(), disk, idle_bytes_per_s: 0.0, idle_measured: None })
    }

    /// Measures how much the disk writes without a load, which takes one to four seconds. Does nothing if the last
    /// measurement is recent. No load may run meanwhile.
    pub(crate) async fn measure_idle_rate(&mut self) {
        if self.idle_measured.is_some_and(|at| at.elapsed() < IDLE_AGE_MAX) {
            return;
        }
        self.idle_bytes_per_s = f64::INFINITY;
        for step in 1..=*IDLE_STEPS.end() {
            let bytes_per_s = self.rate_of_one_step().await.unwrap_or(f64::INFINITY);
            self.idle_bytes_per_s = self.idle_bytes_per_s.min(bytes_per_s);
            if IDLE_STEPS.contains(&step) && self.idle_bytes_per_s < CALM_BYTES_PER_S {
                break;
            }
        }
        self.idle_measured = Some(Instant::now());
    }

    /// The bytes a second that the disk takes during the next [`IDLE_STEP`].
    async fn rate_of_one_step(&self) -> Option<f64> {
        let before = self.read(None)?;
        tokio::time::sleep(IDLE_STEP).await;
        let after = self.read(None)?;
        Some(after.taken.saturating_sub(before.taken) as f64 / clock::seconds(after.at - before.at))
    }

    /// Reads the device's counters, and keeps the subject's counters `of_subject` beside them. Returns `None` if the
    /// system does not show the device's.
    pub(super) fn read(&self, of_subject: Option<Counters>) -> Option<Reading> {
        let DiskWrites { written, waiting, dirtied } = self.disk.writes()?;
        Some(Reading {
            at: clock::now(),
            taken: written + waiting,
            waiting,
            charged_to_all: dirtied,
            of_subject,
        })
    }

    /// Returns the bytes that the subject wrote between two readings: what the device took, less the writes of other
    /// processes. Returns `None` if other processes wrote or deleted too much for that figure to be trusted.
    pub(super) fn written(&self, first: &Reading, last: &Reading) -> Option<f64> {
        let own = last.of_subject.zip(first.of_subject).map(|(now, then)| now.since(then));
        // A subject that made no page dirty wrote nothing, whatever the device did.
        if own.is_some_and(|own| own.charged == 0) {
            return Some(0.0);
        }
        // The machine's counters also reveal another writer that began after the idle rate was measured. On a loop
        // device only that writer's waiting pages show. If it flushes to the same device, the subject is charged for
        // it.
        let seen_of_all = if self.is_loop {
            last.waiting.saturating_sub(first.waiting)
        } else {
            last.charged_to_all.saturating_sub(first.charged_to_all)
        };
        let seen_of_others = own.map_or(0, |own| seen_of_all.saturating_sub(own.charged));
        let of_others = self.idle_bytes(last.at - first.at).max(seen_of_others as f64);
        let taken = last.taken.checked_sub(first.taken)? as f64;
        // The device may seem to have taken less than the subject must have written: waiting pages of other processes
        // leave the count when their file is deleted, or when they are written to another device.
        let missing = own.map_or(0.0, |own| own.least_bytes() as f64 - taken);
        if of_others.max(missing) > OTHERS_SHARE_MAX * taken {
            return None;
        }
        Some(taken - of_others)
    }

    /// Returns the bytes that the disk writes without any load in `length_ns`.
    pub(super) fn idle_bytes(&self, length_ns: Nanos) -> f64 {
        self.idle_bytes_per_s * clock::seconds(length_ns)
    }

    #[cfg(test)]
    pub(super) fn idling_at(idle_bytes_per_s: f64) -> Self {
        Self { disk: BlockDevice::default(), is_loop: false, idle_bytes_per_s, idle_measured: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The totals after ten seconds, of a subject that was charged so much for 2,000 bytes.
    fn reading(taken: u64, charged_to_all: u64, charged: u64) -> Reading {
        let of_subject = Some(Counters { charged, cancelled: 0, passed: 2_000 });
        Reading { at: 10_000_000_000, taken, waiting: 0, charged_to_all, of_subject }
    }

    fn written(device: &Device, last: Reading) -> Option<f64> {
        device.written(&Reading { of_subject: Some(Counters::default()), ..Reading::default() }, &last)
    }

    #[test]
    fn a_subject_is_charged_what_the_device_took_beyond_its_idle_rate() {
        let device = Device::idling_at(100.0);
        assert_eq!(written(&device, reading(31_000, 5_200, 5_200)), Some(30_000.0), "the journal counts");
        assert_eq!(written(&device, reading(14_000, 90_000, 90_000)), Some(13_000.0), "large pages do not");
        assert_eq!(written(&device, reading(31_000, 5_200, 0)), Some(0.0), "it keeps its data in memory");
        let unread = Reading { of_subject: None, ..reading(31_000, 90_000, 0) };
        assert_eq!(written(&device, unread), Some(30_000.0));
    }

    #[test]
    fn there_is_no_figure_beside_a_neighbour_that_writes_or_deletes_much() {
        assert_eq!(written(&Device::idling_at(1_000.0), reading(40_000, 5_200, 5_200)), None);
        let device = Device::idling_at(0.0);
        assert_eq!(written(&device, reading(40_000, 15_200, 5_200)), None, "it began during the load");
        assert_eq!(written(&device, reading(500, 2_000, 2_000)), None, "its waiting pages vanished");
    }

    #[test]
    fn the_file_of_a_loop_device_is_no_neighbour() {
        let device = Device { is_loop: true, ..Device::idling_at(0.0) };
        assert_eq!(written(&device, reading(30_000, 35_200, 5_200)), Some(30_000.0));
        let beside_a_copy = Reading { waiting: 62_000, ..reading(62_000, 62_000, 2_000) };
        assert_eq!(written(&device, beside_a_copy), None, "those pages wait for another device");
    }
}
