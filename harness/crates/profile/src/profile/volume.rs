//! How many bytes a load sends, without planning each of its messages.

use queuebench_messages::envelope;
use queuebench_messages::schedule::{Schedule, Shard};

use super::{Payload, Phase, Profile};

impl Profile {
    /// Returns the payload of a phase: its own, or else that of the workload.
    pub fn payload_in<'p>(&'p self, phase: &'p Phase) -> &'p Payload {
        phase.payload.as_ref().unwrap_or(self.workload.payload())
    }

    /// Returns the size in bytes of a message of a phase: the stated size, the mean of a mix, or else the length of the payload
    /// file with the envelope before it. Returns `None` if a trace gives each message its own size, or the payload file cannot
    /// be read.
    pub fn message_bytes(&self, phase: &Phase) -> Option<u64> {
        let payload = self.payload_in(phase);
        if let Some(size) = payload.mean_size() {
            return Some(size.0);
        }
        let envelope_bytes = if self.workload.stamp.is_in_body() { envelope::LEN } else { 0 };
        match payload.read_file() {
            Ok(Some(content)) => Some((envelope_bytes + content.len()) as u64),
            Ok(None) | Err(_) => None,
        }
    }

    /// Returns how many bytes an open phase sends in all. Returns `None` for a closed phase, whose volume depends on
    /// the server's speed, and if the number or size of the messages is unknown.
    pub fn planned_bytes(&self, phase: &Phase) -> Option<f64> {
        Some(self.planned_messages(phase)? * self.message_bytes(phase)? as f64)
    }

    /// Returns the runs of phases whose messages are on the server together. A phase with consumers empties a server,
    /// unless it `keeps_processed` messages.
    pub fn kept_together(&self, keeps_processed: bool) -> impl Iterator<Item = &[Phase]> {
        self.phases.split(move |phase| !keeps_processed && self.consumes_in(phase))
    }

    /// Returns the most bytes that the open phases leave on a server at one time.
    #[expect(clippy::cast_possible_truncation, reason = "a number of bytes")]
    pub fn most_kept_bytes(&self, keeps_processed: bool) -> u64 {
        let mut most = 0;
        for phases in self.kept_together(keeps_processed) {
            let bytes: f64 = phases.iter().filter_map(|phase| self.planned_bytes(phase)).sum();
            most = most.max(bytes as u64);
        }
        most
    }

    /// Returns how many messages an open phase sends. Returns `None` for a closed phase, or if the trace cannot be
    /// read.
    pub fn planned_messages(&self, phase: &Phase) -> Option<f64> {
        let rate = phase.rate.as_ref()?;
        let trace = self.read_trace(&mut |_| ()).ok()?;
        // Even gaps give the expected count of Poisson arrivals too, without drawing them.
        let schedule = Schedule::new(rate, phase.duration.0, None, trace.as_ref(), Shard::WHOLE);
        Some(schedule.slots() as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_file_goes_behind_the_stamp() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [7; 100]).unwrap();
        let path = file.path().display();
        for (size, stamp, message_bytes) in [
            ("", "", 148.0),
            ("", "workload.stamp = 'header'", 100.0),
            (", size = '200B'", "", 200.0),
            (", size = '200B'", "workload.stamp = 'header'", 200.0),
        ] {
            let text = format!(
                "name = 'a'\nworkload.payload = {{ kind = 'file', path = '{path}'{size} }}\n{stamp}\n\
                 phase = [{{ name = 'a', model = 'open', rate = '10/s', duration = '1s' }}]"
            );
            let profile = Profile::parse(&text, "test").unwrap();
            assert_eq!(profile.planned_bytes(&profile.phases[0]), Some(10.0 * message_bytes), "{text}");
        }
    }
}
