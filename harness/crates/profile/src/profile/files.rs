//! The files that a profile names: payloads, a service's messages, series and a trace.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use queuebench_messages::units::Size;

use super::error::CachedTrace;
use super::validate::MAX_PRODUCER_KEYS;
use super::{
    Keys, Payload, Phase, Profile, ProfileError, RateShape, Recording, RunnerFiles, Series, subject_table,
};

/// Room for the stamp's header, with its name and framing.
const STAMP_HEADER_BYTES: usize = 160;

impl Profile {
    /// Reads the profile's trace and payload files, to find errors before a run starts. Returns the length of the
    /// longest message.
    ///
    /// # Errors
    /// The first file that cannot be read, with the line where that is known.
    pub fn check_files(&self) -> Result<Size, ProfileError> {
        let (longest, _trace_summary) = self.check_files_verbose(&mut |_| ())?;
        Ok(longest)
    }

    /// Like `check_files`, but also returns a summary of the trace. Reports progress and warnings to `say`.
    ///
    /// # Errors
    /// As [`check_files`](Self::check_files).
    pub fn check_files_verbose(
        &self,
        say: &mut dyn FnMut(&str),
    ) -> Result<(Size, Option<String>), ProfileError> {
        if self.among.is_none() {
            for mut phase in self.phases.clone() {
                for summary in Series::read_together(&mut phase.all_series_mut())? {
                    say(&summary);
                }
            }
        }
        if !self.workloads.is_empty() {
            let mut longest = Size(0);
            for own in self.each_workload() {
                longest = longest.max(own.check_files_verbose(say)?.0);
            }
            return Ok((longest, None));
        }
        let trace = self.read_trace(say)?;
        if let Some(trace) = &trace {
            self.refuse_cut_of(trace)?;
            for doubt in trace.doubts() {
                say(doubt);
            }
        }
        if let Some(messages) = self.message_outline()?
            && let Some(warning) = &messages.warning
        {
            say(&format!("warning: {warning}"));
        }
        Ok((self.longest_in_files()?, trace.map(|trace| trace.summary())))
    }

    /// The length of the longest message. A load on a service has an outline of its messages, and any other has payloads.
    fn longest_in_files(&self) -> Result<Size, ProfileError> {
        match self.message_outline()? {
            Some(messages) => Ok(messages.longest),
            None => self.longest_payload(self.read_trace(&mut |_| ())?.as_deref()),
        }
    }

    /// The longest message among the payloads of the phases, the users and the workload. Reads their files.
    fn longest_payload(&self, trace: Option<&Recording>) -> Result<Size, ProfileError> {
        let of_phases = self.phases.iter().filter_map(|phase| phase.payload.as_ref());
        let of_users = self.users.iter().filter_map(|user| user.payload.as_ref());
        let mut longest = Size(0);
        for payload in of_phases.chain(of_users).chain([self.workload.payload()]) {
            longest = longest.max(payload.longest(trace)?);
        }
        Ok(longest)
    }

    /// Returns the size in bytes that a server must accept for the load's longest message. If a file cannot be read,
    /// only the workload's stated size counts; [`check_files`](Self::check_files) reports that error.
    pub fn longest_message(&self) -> usize {
        // `share_trace` has noted the longest size, so that the trace need not be loaded again here.
        let in_files = self.source.longest.or_else(|| self.longest_in_files().ok()).unwrap_or(Size(0));
        let stated = self.workload.payload().size().unwrap_or(Size(0));
        let body_bytes = usize::try_from(in_files.max(stated).0).unwrap_or_default();
        // Some servers count the headers too.
        let header_bytes = if self.workload.stamp.is_in_body() { 0 } else { STAMP_HEADER_BYTES };
        body_bytes + header_bytes
    }

    /// Returns the profile's recorded trace, or `None` if it has none. The first read is cached for all clones of the
    /// profile. Reports progress to `say`.
    pub fn read_trace(&self, say: &mut dyn FnMut(&str)) -> Result<Option<Arc<Recording>>, ProfileError> {
        let Some(source) = &self.workload.trace else { return Ok(None) };
        let needs_times = self.needs_times_of_trace();
        let recording = match self.source.trace.get() {
            Some(cached) if cached.serves(source, needs_times) => Arc::clone(&cached.recording),
            _ => Arc::new(Recording::read(source, needs_times, say)?),
        };
        let producer_keys = recording.keys.len() as u64 * u64::from(self.workload.all_producers());
        if self.workload.keys == Keys::Trace && producer_keys > MAX_PRODUCER_KEYS {
            return Err(ProfileError::unreadable(
                &source.path.display().to_string(),
                "it has more than 10 million pairs of producer and key, whose order cannot all be proven",
            ));
        }
        // If the cache has another trace already, it keeps that one.
        let _ = self.source.trace.set(CachedTrace {
            source: source.clone(),
            needs_times,
            recording: Arc::clone(&recording),
        });
        Ok(Some(recording))
    }

    fn needs_times_of_trace(&self) -> bool {
        self.phases.iter().any(|phase| matches!(phase.rate, Some(RateShape::Trace(_))))
    }

    /// Shares the cached trace with `earlier`, from which this profile was derived, if it is the one that this profile needs.
    pub fn share_trace_of(&mut self, earlier: &Self) {
        if let Some(source) = &self.workload.trace
            && let Some(cached) = earlier.source.trace.get()
            && cached.serves(source, self.needs_times_of_trace())
        {
            self.source.trace = Arc::clone(&earlier.source.trace);
        }
    }

    /// Notes in the trace's `[[input]]` how many messages it has, so that the summary can say which part was sent.
    ///
    /// # Errors
    /// When the trace cannot be read.
    pub fn note_length_of_trace(&mut self) -> Result<(), ProfileError> {
        let (Some(trace), Some(source)) = (self.read_trace(&mut |_| ())?, &self.workload.trace) else {
            return Ok(());
        };
        if let Some(input) = self.inputs.iter_mut().find(|input| input.path == source.path) {
            input.messages = Some(trace.len() as u64);
        }
        Ok(())
    }

    /// Writes the trace to `folder` in a binary form that the trials' processes load without parsing. Points the
    /// profile at that file and drops the cached trace.
    ///
    /// # Errors
    /// When the trace cannot be read or the copy cannot be written.
    pub fn share_trace(&mut self, folder: &Path) -> Result<(), ProfileError> {
        let Some(recording) = self.read_trace(&mut |_| ())? else { return Ok(()) };
        let path = folder.join("trace.recording");
        if let Err(error) = std::fs::create_dir_all(folder).and_then(|()| recording.write(&path)) {
            return Err(ProfileError::without_line(
                &path.display().to_string(),
                format!("cannot be written: {error}"),
            ));
        }
        // The longest message is noted while the trace is still cached, for `longest_message`.
        self.source.longest = self.longest_in_files().ok();
        self.source.trace = Arc::default();
        if let Some(trace) = &mut self.workload.trace {
            trace.path = path;
        }
        Ok(())
    }

    /// Makes all paths absolute, so that the profile works wherever its text is saved.
    #[must_use]
    pub fn with_absolute_paths(mut self) -> Self {
        // Under `--on`, the paths are those of the runner's machine.
        if let Some(runner) = RunnerFiles::of_process() {
            self.resolve_paths(&runner.current);
        } else if let Ok(current) = std::env::current_dir() {
            self.resolve_paths(&current);
        }
        self
    }

    /// The paths of its payload, message, series and trace files.
    pub fn input_files_mut(&mut self) -> Vec<&mut PathBuf> {
        let mut paths = Vec::new();
        let mut of_phases = Vec::new();
        for phase in &mut self.phases {
            of_phases.extend(&mut phase.payload);
            for rate in phase.rate.iter_mut().chain(phase.rates.values_mut()) {
                if let RateShape::Series(series) = rate {
                    paths.push(&mut series.path);
                }
            }
        }
        let mut of_workloads = Vec::new();
        let mut others = Vec::new();
        for workload in self.workloads.values_mut().chain([&mut self.workload]) {
            of_workloads.extend(&mut workload.payload);
            others.extend(workload.trace.as_mut().map(|trace| &mut trace.path));
            others.extend(workload.message.as_mut().and_then(|message| message.path.as_mut()));
        }
        let of_users = self.users.iter_mut().filter_map(|user| user.payload.as_mut());
        for payload in of_phases.into_iter().chain(of_users).chain(of_workloads) {
            if let Payload::File { path, .. } = payload {
                paths.push(path);
            }
        }
        paths.extend(others);
        paths
    }

    /// The same paths, each with the most bytes that the load reads of it.
    pub fn input_files_with_limits(&self) -> Vec<(PathBuf, u64)> {
        if !self.workloads.is_empty() {
            return self.each_workload().iter().flat_map(Self::input_files_with_limits).collect();
        }
        let of_phases = self.phases.iter().filter_map(|phase| phase.payload.as_ref());
        let of_users = self.users.iter().filter_map(|user| user.payload.as_ref());
        let mut files = Vec::new();
        for payload in of_phases.chain(of_users).chain(&self.workload.payload) {
            if let Payload::File { path, size } = payload {
                files.push((path.clone(), size.map_or(u64::MAX, |size| size.0)));
            }
        }
        for series in self.phases.iter().filter_map(Phase::series) {
            files.push((series.path.clone(), u64::MAX));
        }
        if let Some(trace) = &self.workload.trace {
            files.push((trace.path.clone(), u64::MAX));
        }
        if let Some(path) = self.workload.message.as_ref().and_then(|message| message.path.clone()) {
            files.push((path, u64::MAX));
        }
        files
    }

    /// Puts `base` in front of each relative path, also in the subjects' tables.
    pub(super) fn resolve_paths(&mut self, base: &Path) {
        for path in self.input_files_mut() {
            *path = base.join(&path);
        }
        for input in &mut self.inputs {
            input.path = base.join(&input.path);
        }
        for (name, subject) in &mut self.subjects {
            subject_table::resolve_directory(name, subject, base);
            subject_table::resolve_server_file(subject, base);
        }
    }
}
