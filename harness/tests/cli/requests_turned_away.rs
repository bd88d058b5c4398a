//! `queuebench load --url --http2` against a server that turns requests away. It writes its frames itself, since
//! libraries end a connection so gently that no request is caught.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::Value;

use crate::{assert_exit, page, queuebench, record, with_profile, words};

const PREFACE_BYTES: usize = 24;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM_AND_HEADERS: u8 = 5;
const STATUS_200: u8 = 0x88;
const NO_ERROR: u32 = 0;
const INTERNAL_ERROR: u32 = 2;
const REFUSED_STREAM: u32 = 7;

#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Accept,
    Reset(u32),
    /// Ends the connection before this request, as nginx does after a thousand.
    GoAway,
}

fn write_frame(socket: &mut TcpStream, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> io::Result<()> {
    let length = u32::try_from(payload.len()).expect("it is short").to_be_bytes();
    socket.write_all(&[&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat())
}

fn serve(mut socket: TcpStream, next_answer: impl Fn() -> Answer) -> io::Result<()> {
    socket.read_exact(&mut [0; PREFACE_BYTES])?;
    write_frame(&mut socket, SETTINGS, 0, 0, &[])?;
    let mut last_stream: u32 = 0;
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head)?;
        socket.read_exact(&mut vec![0; u16::from_be_bytes([head[1], head[2]]).into()])?;
        if head[3] != HEADERS {
            continue;
        }
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        match next_answer() {
            Answer::Accept => {
                write_frame(&mut socket, HEADERS, END_STREAM_AND_HEADERS, stream, &[STATUS_200])?
            }
            Answer::Reset(code) => write_frame(&mut socket, RST_STREAM, 0, stream, &code.to_be_bytes())?,
            Answer::GoAway => {
                let payload = [last_stream.to_be_bytes(), NO_ERROR.to_be_bytes()].concat();
                write_frame(&mut socket, GOAWAY, 0, 0, &payload)?;
                return io::copy(&mut socket, &mut io::sink()).map(drop);
            }
        }
        last_stream = stream;
    }
}

struct Loaded {
    trial: Value,
    page: String,
    answers: Vec<Answer>,
}

/// `answer` gets the number of a request as the server counts them, from 1.
fn load(flags: &str, answer: fn(usize) -> Answer) -> Loaded {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let answers = Arc::<Mutex<Vec<Answer>>>::default();
    let log = Arc::clone(&answers);
    let next_answer = move || {
        let mut log = log.lock().expect("no panic");
        let next = answer(log.len() + 1);
        log.push(next);
        next
    };
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let next_answer = next_answer.clone();
            std::thread::spawn(move || serve(socket, next_answer));
        }
    });
    let dir = with_profile("");
    let line = format!("load --url http://{address}/orders --http2 --method get --duration 1s {flags}");
    assert_exit(&queuebench(dir.path(), &words(&line)), 0);
    let trial = record(dir.path())["subjects"][0]["trials"][0].take();
    Loaded { trial, page: page(dir.path()), answers: answers.lock().expect("no panic").clone() }
}

#[test]
fn only_a_request_that_was_not_processed_is_sent_again() {
    let loaded = load("--rate 20/s", |number| match number {
        3 => Answer::Reset(REFUSED_STREAM),
        6 => Answer::Reset(INTERNAL_ERROR),
        10 => Answer::GoAway,
        _ => Answer::Accept,
    });
    let delivery = &loaded.trial["delivery"];
    assert!(delivery["acknowledged"] == 19 && delivery["unknown"] == 1, "{delivery}");
    assert_eq!(loaded.answers.iter().filter(|answer| **answer == Answer::Accept).count(), 19);
    // Further requests may have been on their way when the connection ended.
    let repeats = loaded.trial["phases"][0]["extra"]["service"]["http"]["repeats"].as_u64().unwrap();
    assert!(repeats >= 2 && loaded.page.contains(&format!("turned away unprocessed: {repeats}.")));
}

#[test]
fn a_server_that_turns_a_request_away_each_time_gets_no_flood() {
    let loaded =
        load("--rate 2/s", |number| if number == 1 { Answer::Accept } else { Answer::Reset(REFUSED_STREAM) });
    assert_eq!(loaded.answers.len(), 1 + 11);
    assert_eq!(loaded.trial["delivery"]["unknown"], 1);
}
