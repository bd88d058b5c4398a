//! Tests a small service on plain async-nats: its handler, the whole service, and its client under our load.

#![cfg(target_os = "linux")]

mod shop;
mod with_broker;
mod with_driver;
mod with_handler;
