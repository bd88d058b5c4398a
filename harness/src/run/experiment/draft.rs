//! What each kind of run chooses for itself.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;

use super::folder_profile;
use super::point::Task;

/// The subjects and the profile of a run, before the flags of the load and of the servers change them.
pub(super) struct Draft {
    /// `queues`, or what else is compared.
    pub(super) compared: &'static str,
    pub(super) subjects: Vec<SubjectRequest>,
    pub(super) profile: Profile,
    pub(super) task: Task,
    /// The command line that repeats it, without the program and the flags that all kinds of run share.
    pub(super) command: String,
    /// The same with the profile in the run's folder.
    pub(super) folder_command: String,
}

impl Draft {
    /// Makes the draft of a run that sends the profile's trials in rounds. A round is one trial of each subject.
    pub(super) fn rounds(
        compared: &'static str,
        subjects: Vec<SubjectRequest>,
        profile: Profile,
        command: String,
    ) -> Self {
        let folder_command = format!("run {}", folder_profile::FILE);
        Self { compared, subjects, profile, task: Task::Rounds, command, folder_command }
    }
}
