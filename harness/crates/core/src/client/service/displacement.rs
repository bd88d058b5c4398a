//! Asks a service's broker whether a load can push the messages of others out of its destination.

use queuebench_queue::service::{self, Load, LoadKeys};
use queuebench_queue::{QueueConfig, QueueError};

use crate::description::service::{ServiceConfig, sends_keys};
use crate::profile::Profile;

/// The ways in which one trial of `profile` can push messages of others out of the destination, each as a clause for the user.
///
/// # Errors
/// When the broker does not answer, or lacks the destination.
pub async fn displacements(
    config: &ServiceConfig,
    broker: &QueueConfig,
    profile: &Profile,
) -> Result<Vec<String>, QueueError> {
    // The run does not know where the service behind a URL puts its messages.
    if config.to.is_empty() {
        return Ok(Vec::new());
    }
    // The check of the profile's files reports messages that cannot be read.
    let Ok(Some(outline)) = profile.message_outline() else { return Ok(Vec::new()) };
    let keys = if outline.has_unique_keys() {
        LoadKeys::Unique
    } else if sends_keys(profile) {
        LoadKeys::Shared
    } else {
        LoadKeys::None
    };
    // Each phase of a service's load has a rate.
    let messages: f64 = profile.phases.iter().filter_map(|phase| profile.planned_messages(phase)).sum();
    #[expect(clippy::cast_possible_truncation, reason = "a whole number, and the cast saturates")]
    let messages = messages.ceil() as u64;
    let load = Load {
        to: config.to.clone(),
        group: config.group.clone(),
        messages,
        duration: profile.planned_duration(),
        message_bytes: outline.longest_message(),
        keys,
        first_key: String::from_utf8_lossy(&outline.example().key).into_owned(),
    };
    service::displacements(broker, &load).await
}
