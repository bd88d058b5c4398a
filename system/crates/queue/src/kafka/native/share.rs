//! librdkafka's share consumer, which the rdkafka crate does not wrap.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{self, NonNull};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rdkafka::bindings as c;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientConfig, TopicPartitionList};

use super::{Failure, Fetched, bytes_of, checked, convert, millis, text_of};
use crate::kafka::arena::Arena;
use crate::kafka::stats::ClientStatus;
use crate::kafka::token::{self, TakesToken, Token};

/// What a member tells the broker about a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kafka) enum Answer {
    /// It is processed.
    Accept,
    /// Any member may have it again.
    Release,
}

/// A member of a share group, for one thread. Dropping it sends its answers and leaves the group.
pub(in crate::kafka) struct ShareConsumer {
    handle: NonNull<c::rd_kafka_share_t>,
    topic: CString,
    arena: Arena,
    /// The callbacks point to it.
    _status: Arc<ClientStatus>,
    login: Arc<Login>,
}

/// The handle for the thread that renews tokens; `None` before it is destroyed.
struct Login(Mutex<Option<NonNull<c::rd_kafka_share_t>>>);

// SAFETY: it only sets tokens, which any thread may do.
unsafe impl Send for Login {}
// SAFETY: as above.
unsafe impl Sync for Login {}

impl TakesToken for Login {
    fn take(&self, token: &Token) {
        if let Some(handle) = &*self.0.lock() {
            // SAFETY: the handle is alive while we have the lock, and the function copies its arguments.
            super::token::with_arguments(
                token,
                |text, end_ms, name, extensions, count, error, room| unsafe {
                    c::rd_kafka_share_oauthbearer_set_token(
                        handle.as_ptr(),
                        text,
                        end_ms,
                        name,
                        extensions,
                        count,
                        error,
                        room,
                    )
                },
            );
        }
    }
}

impl ShareConsumer {
    /// Whether librdkafka takes these properties. It refuses many of a consumer's, but only when it creates one.
    pub(in crate::kafka) fn check(mut config: ClientConfig) -> Result<(), String> {
        // This one connects nowhere, so it needs no certificates or token either.
        config.remove("bootstrap.servers").remove("sasl.mechanism").set("security.protocol", "plaintext");
        Self::new(&config, Arc::default()).map(drop)
    }

    /// Creates a consumer that reports errors and statistics to `status`.
    pub(in crate::kafka) fn new(config: &ClientConfig, status: Arc<ClientStatus>) -> Result<Self, String> {
        let needs_token = token::is_needed(config);
        let config = config.create_native_config().map_err(|error| match error {
            // The whole error would show the value, which may be a password.
            KafkaError::ClientConfig(_, reason, ..) => reason,
            error => error.to_string(),
        })?;
        let opaque = Arc::as_ptr(&status).cast_mut().cast::<c_void>();
        let mut error = [0; 512];
        // SAFETY: the configuration is live, and `status` outlives the handle. The error is a C string.
        let handle = unsafe {
            c::rd_kafka_conf_set_opaque(config.ptr(), opaque);
            c::rd_kafka_conf_set_log_cb(config.ptr(), Some(on_log));
            c::rd_kafka_conf_set_error_cb(config.ptr(), Some(on_error));
            c::rd_kafka_conf_set_stats_cb(config.ptr(), Some(on_statistics));
            let handle = c::rd_kafka_share_consumer_new(config.ptr(), error.as_mut_ptr(), error.len());
            NonNull::new(handle).ok_or_else(|| text_of(error.as_ptr()))?
        };
        // The handle owns it now.
        std::mem::forget(config);
        let login = Arc::new(Login(Mutex::new(Some(handle))));
        let this =
            Self { handle, topic: CString::default(), arena: Arena::default(), _status: status, login };
        if needs_token {
            token::supply(&(Arc::clone(&this.login) as _))?;
        }
        // SAFETY: as above; the error is ours.
        unsafe {
            checked(c::rd_kafka_share_set_acknowledgement_commit_cb(handle.as_ptr(), Some(on_commit), opaque))
        }
        .map_err(|failure| failure.reason)?;
        Ok(this)
    }

    /// Begins to join the group.
    pub(in crate::kafka) fn subscribe(&mut self, topic: &str) -> Result<(), RDKafkaErrorCode> {
        self.topic = CString::new(topic).map_err(|_| RDKafkaErrorCode::InvalidTopic)?;
        let mut topics = TopicPartitionList::new();
        topics.add_topic_unassigned(topic);
        // SAFETY: handle and list are live; the list is copied.
        succeeded(unsafe { c::rd_kafka_share_subscribe(self.handle.as_ptr(), topics.ptr()) })
    }

    /// Sends the answers, waits for a batch, and appends each record with its number of earlier deliveries. Fails while
    /// a message of the last batch has no answer.
    pub(in crate::kafka) fn poll(
        &mut self,
        wait: Duration,
        into: &mut Vec<(Fetched, u32)>,
    ) -> Result<(), Failure> {
        let mut batch = ptr::null_mut();
        // SAFETY: the handle is live. The batch is ours, and its records are copied before it is destroyed.
        unsafe {
            checked(c::rd_kafka_share_poll(self.handle.as_ptr(), millis(wait), &raw mut batch))?;
            if batch.is_null() {
                return Ok(());
            }
            for index in 0..c::rd_kafka_messages_count(batch) {
                let Some(message) = c::rd_kafka_messages_get(batch, index).as_ref() else { continue };
                let deliveries = u32::try_from(c::rd_kafka_message_delivery_count(message)).unwrap_or(0);
                into.push((convert(message, &mut self.arena), deliveries.saturating_sub(1)));
            }
            c::rd_kafka_messages_destroy(batch);
        }
        Ok(())
    }

    /// Notes the answer for the next poll or commit.
    pub(in crate::kafka) fn answer(
        &mut self,
        at: crate::Position,
        answer: Answer,
    ) -> Result<(), RDKafkaErrorCode> {
        let kind = match answer {
            Answer::Accept => c::rd_kafka_share_AcknowledgeType_t::RD_KAFKA_SHARE_ACKNOWLEDGE_TYPE_ACCEPT,
            Answer::Release => c::rd_kafka_share_AcknowledgeType_t::RD_KAFKA_SHARE_ACKNOWLEDGE_TYPE_RELEASE,
        };
        let partition = at.partition.cast_signed();
        let offset = at.offset.cast_signed();
        // SAFETY: the handle is live, and the topic is only read during the call.
        succeeded(unsafe {
            c::rd_kafka_share_acknowledge_offset(
                self.handle.as_ptr(),
                self.topic.as_ptr(),
                partition,
                offset,
                kind,
            )
        })
    }

    /// Sends the answers without waiting, and serves the callbacks.
    pub(in crate::kafka) fn commit(&mut self) -> Result<(), Failure> {
        // SAFETY: the handle is live; the error is ours.
        unsafe { checked(c::rd_kafka_share_commit_async(self.handle.as_ptr())) }
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        *self.login.0.lock() = None;
        // SAFETY: the handle is live, and is destroyed once. That fails only while another thread uses it.
        unsafe {
            if let Err(Failure { reason, .. }) =
                checked(c::rd_kafka_share_consumer_close(self.handle.as_ptr()))
            {
                tracing::warn!(reason, "processed messages may be delivered again");
            }
            drop(checked(c::rd_kafka_share_destroy(self.handle.as_ptr())));
        }
    }
}

fn succeeded(code: c::rd_kafka_resp_err_t) -> Result<(), RDKafkaErrorCode> {
    match code.into() {
        RDKafkaErrorCode::NoError => Ok(()),
        code => Err(code),
    }
}

unsafe extern "C" fn on_log(
    _: *const c::rd_kafka_t,
    level: c_int,
    facility: *const c_char,
    line: *const c_char,
) {
    // SAFETY: librdkafka passes C strings.
    let (facility, line) = unsafe { (CStr::from_ptr(facility), text_of(line)) };
    // Every consumer warns that it is a preview, and of the producer's properties.
    if level <= RDKafkaLogLevel::Warning as c_int && ![c"SHARECONSUMER", c"CONFWARN"].contains(&facility) {
        tracing::warn!(?facility, line, "librdkafka");
    } else {
        tracing::debug!(?facility, line, "librdkafka");
    }
}

unsafe extern "C" fn on_error(
    _: *mut c::rd_kafka_t,
    code: c_int,
    reason: *const c_char,
    status: *mut c_void,
) {
    // SAFETY: the opaque is the status of `new`, and the reason is a C string.
    let (status, reason) = unsafe { (&*status.cast::<ClientStatus>(), text_of(reason)) };
    let code = c::rd_kafka_resp_err_t::try_from(code).map_or(RDKafkaErrorCode::Unknown, Into::into);
    status.error(&KafkaError::Global(code), &reason);
    status.counters.errors.note("receiving", &code);
}

unsafe extern "C" fn on_statistics(
    _: *mut c::rd_kafka_t,
    json: *mut c_char,
    length: usize,
    status: *mut c_void,
) -> c_int {
    // SAFETY: the opaque is the status of `new`, and the text has this length.
    unsafe { (*status.cast::<ClientStatus>()).report(bytes_of(json.cast(), length)) };
    // librdkafka frees the text.
    0
}

unsafe extern "C" fn on_commit(
    _: *mut c::rd_kafka_share_t,
    _: *mut c::rd_kafka_share_partition_offsets_list_t,
    code: c::rd_kafka_resp_err_t,
    status: *mut c_void,
) {
    if let Err(code) = succeeded(code) {
        // SAFETY: the opaque is the status of `new`.
        unsafe { &*status.cast::<ClientStatus>() }.counters.errors.note("acknowledging", &code);
    }
}
