//! Asks a broker for the free space of its log folders, which Kafka tells since 3.3. librdkafka lacks that request, so it
//! goes over a connection of our own. That can have TLS and the log-in `PLAIN`.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::kafka::{KafkaConfig, SaslMechanism};
use crate::wire::trust::Verify;
use crate::wire::{self, Stream};

#[derive(Clone, Copy)]
struct Request {
    key: i16,
    version: i16,
}

const API_VERSIONS: Request = Request { key: 18, version: 0 };
const SASL_HANDSHAKE: Request = Request { key: 17, version: 1 };
const SASL_AUTHENTICATE: Request = Request { key: 36, version: 0 };
/// The first version with `UsableBytes`.
const DESCRIBE_LOG_DIRS: Request = Request { key: 35, version: 4 };

/// The header's tagged fields, an empty list of topics, and the request's tagged fields.
const FOR_NO_TOPIC: [u8; 3] = [0, 1, 0];
const RESPONSE_BYTES_MAX: u32 = 1 << 20;
/// With a property that begins so, librdkafka may connect in another way than the settings say.
const SECURITY_PROPERTIES: [&str; 3] = ["sasl.", "security.", "ssl."];

pub(super) struct Connection(Box<dyn Stream>);

impl Connection {
    /// Fails if the broker cannot be asked in this way, or is too old.
    pub(super) async fn open(address: &str, config: &KafkaConfig) -> io::Result<Self> {
        let is_of_security = |key: &String| SECURITY_PROPERTIES.iter().any(|start| key.starts_with(start));
        let has_other_login = config.sasl.as_ref().is_some_and(|sasl| sasl.mechanism != SaslMechanism::Plain);
        if has_other_login || config.properties.keys().any(is_of_security) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let plain = wire::connect(address).await?;
        let mut connection = Self(match &config.tls {
            Some(tls) => {
                let files = wire::Tls {
                    ca: tls.ca.clone(),
                    certificate: tls.certificate.clone(),
                    key: tls.key.clone(),
                };
                let verify = if tls.skip_host_check { Verify::Authority } else { Verify::Host };
                files.secure(plain, address, verify).await?
            }
            None => Box::new(plain),
        });
        // A broker logs an error for a version that it does not know.
        if !knows(connection.ask(API_VERSIONS, &[]).await?, DESCRIBE_LOG_DIRS)? {
            return Err(io::ErrorKind::Unsupported.into());
        }
        if let Some(sasl) = &config.sasl {
            connection.log_in(&sasl.username, sasl.password.reveal()).await?;
        }
        Ok(connection)
    }

    async fn log_in(&mut self, user: &str, password: &str) -> io::Result<()> {
        check(&mut self.ask(SASL_HANDSHAKE, b"\0\x05PLAIN").await?)?;
        let secret = format!("\0{user}\0{password}");
        let body = [&length_of(secret.as_bytes())?, secret.as_bytes()].concat();
        check(&mut self.ask(SASL_AUTHENTICATE, &body).await?)
    }

    /// The bytes that are free in the broker's fullest log folder.
    pub(super) async fn free_bytes(&mut self) -> io::Result<u64> {
        least_usable(self.ask(DESCRIBE_LOG_DIRS, &FOR_NO_TOPIC).await?)
    }

    /// Returns what follows the response's correlation id.
    async fn ask(&mut self, request: Request, body: &[u8]) -> io::Result<Bytes> {
        let mut frame = Vec::new();
        frame.put_i16(request.key);
        frame.put_i16(request.version);
        // One request is under way at a time, so any correlation id will do.
        frame.put_i32(0);
        frame.put_slice(b"\0\x0aqueuebench");
        frame.put_slice(body);
        self.0.write_all(&[&length_of(&frame)?, &frame[..]].concat()).await?;
        self.0.flush().await?;

        let length = self.0.read_u32().await?;
        if length > RESPONSE_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut response = vec![0; length as usize];
        self.0.read_exact(&mut response).await?;
        let mut response = Bytes::from(response);
        response.try_get_i32()?;
        Ok(response)
    }
}

fn length_of(bytes: &[u8]) -> io::Result<[u8; 4]> {
    Ok(u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes())
}

/// Takes an error code, and fails unless it is 0.
fn check(response: &mut Bytes) -> io::Result<()> {
    match response.try_get_i16()? {
        0 => Ok(()),
        code => Err(io::Error::other(format!("the broker answers with the error {code}"))),
    }
}

/// Whether the response to `ApiVersions` lists the request.
fn knows(mut response: Bytes, request: Request) -> io::Result<bool> {
    check(&mut response)?;
    for _ in 0..response.try_get_i32()? {
        let key = response.try_get_i16()?;
        let versions = response.try_get_i16()?..=response.try_get_i16()?;
        if key == request.key {
            return Ok(versions.contains(&request.version));
        }
    }
    Ok(false)
}

/// Reads the response to `DescribeLogDirs`.
fn least_usable(mut response: Bytes) -> io::Result<u64> {
    skip_tagged_fields(&mut response)?;
    let _throttle_ms = response.try_get_i32()?;
    check(&mut response)?;
    let mut usable = Vec::new();
    for _ in 0..compact_length(&mut response)? {
        let is_online = response.try_get_i16()? == 0;
        let path_bytes = compact_length(&mut response)?;
        skip(&mut response, path_bytes)?;
        if compact_length(&mut response)? > 0 {
            return Err(io::Error::other("the broker lists topics that nobody has asked for"));
        }
        let _total_bytes = response.try_get_i64()?;
        let usable_bytes = response.try_get_i64()?;
        skip_tagged_fields(&mut response)?;
        if is_online {
            // -1 stands for unknown.
            usable.push(u64::try_from(usable_bytes).map_err(io::Error::other)?);
        }
    }
    usable.into_iter().min().ok_or_else(|| io::Error::other("the broker shows no log folder"))
}

fn varint(response: &mut Bytes) -> io::Result<usize> {
    let mut number = 0;
    for shift in [0, 7, 14, 21] {
        let byte = response.try_get_u8()?;
        number |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(io::ErrorKind::InvalidData.into())
}

/// The length of a text or a list is written as one more.
fn compact_length(response: &mut Bytes) -> io::Result<usize> {
    Ok(varint(response)?.saturating_sub(1))
}

fn skip(response: &mut Bytes, count: usize) -> io::Result<()> {
    if count > response.remaining() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    response.advance(count);
    Ok(())
}

fn skip_tagged_fields(response: &mut Bytes) -> io::Result<()> {
    for _ in 0..varint(response)? {
        let _tag = varint(response)?;
        let bytes = varint(response)?;
        skip(response, bytes)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A response with a folder for each error code and number of usable bytes.
    fn response(folders: &[(i16, i64)]) -> Bytes {
        let mut bytes = vec![0, 0, 0, 0, 0, 0, 0, u8::try_from(folders.len() + 1).unwrap()];
        for (code, usable_bytes) in folders {
            bytes.put_i16(*code);
            bytes.put_slice(b"\x03/a\x01");
            bytes.put_i64(i64::MAX);
            bytes.put_i64(*usable_bytes);
            bytes.put_slice(b"\x01\x07\x02xy");
        }
        bytes.into()
    }

    #[test]
    fn the_fullest_folder_that_is_online_counts_and_an_unknown_one_leaves_the_room_unknown() {
        let whole = response(&[(0, 900), (56, -1), (0, 700)]);
        assert_eq!(least_usable(whole.clone()).unwrap(), 700);
        least_usable(response(&[(0, 900), (0, -1)])).unwrap_err();
        least_usable(response(&[])).unwrap_err();
        for length in 0..whole.len() {
            least_usable(whole.slice(..length)).unwrap_err();
        }
    }
}
