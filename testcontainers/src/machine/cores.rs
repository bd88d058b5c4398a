//! Chooses the cores of a server, and keeps threads on them.

use std::collections::BTreeSet;
use std::{fmt, io};

use queuebench_os::{LinuxOnly, cpu};

use crate::request::StartError;

/// Some of the machine's logical cores. They display as a list for the kernel, such as `6,7`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cores(BTreeSet<usize>);

impl Cores {
    fn allowed() -> io::Result<Self> {
        Ok(Self(cpu::allowed_cores()?.into_iter().collect()))
    }

    /// Chooses `count` cores for the member with this number.
    pub(crate) fn choose(count: usize, member: usize) -> Result<Self, StartError> {
        let mut all = Vec::from_iter(Self::allowed().map_err(StartError::io("list this machine's cores"))?.0);
        if count > all.len() {
            let reason = format!("{count} were asked for, and this machine gives the run {}", all.len());
            return Err(StartError::Option { option: "cores", reason });
        }
        // Hyperthreads of one physical core go together, so that the load does not run on a server's siblings.
        all.sort_by_cached_key(|core| cpu::first_sibling(*core).unwrap_or(*core));
        Ok(Self::of_member(&all, count, member))
    }

    /// Members take cores in turn, and begin again when none is left.
    fn of_member(all: &[usize], count: usize, member: usize) -> Self {
        Self(all.iter().copied().cycle().skip(count * member).take(count).collect())
    }

    /// The cores that none of these servers has; `None` if there are no servers, or no such cores, or if no thread can be
    /// kept on them.
    pub fn beside(servers: &[&Self]) -> Option<Self> {
        LinuxOnly::ProcessLimits.require().ok()?;
        let mut others = Self::allowed().ok().filter(|_| !servers.is_empty())?;
        others.0.retain(|core| servers.iter().all(|server| !server.0.contains(core)));
        (!others.0.is_empty()).then_some(others)
    }

    /// Whether two of these servers have a core in common.
    pub fn overlap(servers: &[&Self]) -> bool {
        let mut seen = BTreeSet::new();
        !servers.iter().flat_map(|server| &server.0).all(|core| seen.insert(core))
    }

    /// Calls `start`. The threads and processes that it starts stay on `cores`, and the calling thread does not.
    ///
    /// # Errors
    /// When the kernel refuses the cores.
    pub fn start_on<T>(cores: Option<&Self>, start: impl FnOnce() -> T) -> io::Result<T> {
        let Some(cores) = cores else { return Ok(start()) };
        let before = cpu::allowed_cores()?;
        cpu::keep_on(cores.0.iter().copied())?;
        let started = start();
        cpu::keep_on(before)?;
        Ok(started)
    }
}

impl fmt::Display for Cores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(usize::to_string)).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_share_cores_only_when_none_is_left() {
        let [a, b, c] = [0, 1, 2].map(|member| Cores::of_member(&[0, 4, 1, 5, 2], 2, member));
        assert_eq!([&a, &b, &c].map(Cores::to_string), ["0,4", "1,5", "0,2"]);
        assert!(!Cores::overlap(&[&a, &b]) && Cores::overlap(&[&a, &b, &c]));
    }

    #[test]
    fn a_started_thread_keeps_the_cores_and_its_starter_does_not() {
        if queuebench_os::IS_PORTABLE {
            return;
        }
        let all = Cores::allowed().unwrap();
        let one = Cores(all.0.iter().copied().take(1).collect());
        let thread = Cores::start_on(Some(&one), || std::thread::spawn(Cores::allowed)).unwrap();
        assert_eq!(thread.join().unwrap().unwrap(), one);
        assert_eq!(Cores::allowed().unwrap(), all);
        assert_eq!(Cores::beside(&[&one]).map_or(0, |others| others.0.len()), all.0.len() - 1);
    }
}
