//! The systems under test: the kinds of subject, the settings passed to a trial's process, and the null subject.

// The crate `queuebench` reaches `description`, `client` and `queue_trial` through this module.

pub use crate::description::{
    Backend, BackendName, ClientSettings, Configured, Deployment, Endpoints, Family, Part, Replicas,
    SettingsError, SubjectRequest, Traits, configure_at, function, longest_message,
};
pub use crate::queue_trial::QueueTrial;

/// The null subject, which acknowledges and delivers at once. It measures the harness's own cost.
pub mod null {
    pub use crate::client::null::{Null, NullDelivery, NullPublisher, NullSubscriber};
}

/// The whole pipeline as a subject. Publishers post to the gateway over HTTP, and subscribers read the processors' result
/// feeds.
pub mod pipeline {
    pub use crate::client::pipeline::get;
    pub use crate::client::pipeline::{Pipeline, PipelineDelivery, PipelinePublisher, PipelineSubscriber};
    pub use crate::description::pipeline::PipelineConfig;
    pub use crate::description::pipeline::witness;
}

pub mod program {
    pub use crate::description::program::ProgramConfig;
}

pub mod service {
    pub use crate::client::service::{WrongRequests, check_names, check_url, displacements, show};
    pub use crate::description::service::{Expectation, IdPlace, ServiceConfig, Stage, TOKEN_VARIABLE, Then};
}

pub mod custom {
    pub use crate::added_backends::Scope;
    pub use crate::description::custom::all;
    pub use crate::queue_trial::CustomBackend;
}
