//! What a caller asks for, and the errors that it can get. Nothing here knows more of a server than its name.

mod error;
mod external;
mod needs;
mod options;
mod provisioner;
mod server;
mod setup;

pub use error::{FaultError, LogTail, StartError};
pub(crate) use external::of_url;
pub use external::{Credentials, External};
pub use needs::{MAX_PAYLOAD_BYTES, Needs};
pub use options::{ContainerNetwork, Progress, StartOptions};
pub use provisioner::{Provisioner, UnknownWord, Via};
pub use server::Server;
pub use setup::ServerSetup;
