//! Finds messages that a stream has stored and our subscription has not heard.
//!
//! A cluster drops what is on its way between two servers when their route breaks, and tells no subscriber. A stream may also
//! get its messages from another stream, with no publication at all. So its growth is held against what we heard.

use super::link::Link;
use super::streams::Stream;
use crate::QueueError;
use crate::nats::connect::failed;
use crate::service::Gap;

pub(super) struct Unheard {
    stream: String,
    /// The subject that is counted; `None` if we listen to all of the stream's.
    subject: Option<String>,
    /// The stream's count just after we began to listen, and just before we ended. So we should hear all in between.
    first: u64,
    last: Result<u64, QueueError>,
}

impl Unheard {
    /// Call it when the server has taken the subscription to `pattern`. `None` if the stream does not count just that.
    pub(super) async fn begin(
        link: &mut Link,
        stream: &Stream,
        pattern: &str,
    ) -> Result<Option<Self>, QueueError> {
        let subject = if stream.config.stores_only(pattern) {
            None
        } else if pattern.split('.').any(|word| matches!(word, "*" | ">")) {
            return Ok(None);
        } else {
            Some(pattern.to_owned())
        };
        let stream = stream.config.name.clone();
        let first = count(link, &stream, subject.as_deref()).await?;
        Ok(Some(Self { stream, subject, first, last: Ok(first) }))
    }

    /// Call it while we still listen.
    pub(super) async fn end(&mut self, link: &mut Link) {
        self.last = count(link, &self.stream, self.subject.as_deref()).await;
    }

    /// `heard` counts all that the subscription got.
    pub(super) fn gap(&self, heard: u64) -> Option<Gap> {
        let stream = &self.stream;
        let cause = match &self.last {
            Ok(last) if *last <= self.first + heard => return None,
            Ok(last) => {
                let stored = last - self.first;
                format!(
                    "the stream `{stream}` stored {stored} messages, and queuebench's subscription heard only {heard}"
                )
            }
            Err(error) => format!(
                "queuebench could not see whether it has heard all that the stream `{stream}` stored: {error}"
            ),
        };
        Some(Gap { cause, explains_missing: true })
    }
}

/// The count of one subject lacks what the stream has deleted again. That of the whole stream does not.
async fn count(link: &mut Link, stream: &str, subject: Option<&str>) -> Result<u64, QueueError> {
    let count = match subject {
        Some(subject) => link.count(stream, subject).await?,
        None => link.stream(stream).await?.map(|stream| stream.state.last_seq),
    };
    count.ok_or_else(|| failed("queuebench has lost the right to ask about it"))
}
