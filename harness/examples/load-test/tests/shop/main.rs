//! Tests a small service on plain async-nats: its handler, the whole service, and its client under our load. A further
//! test compares two versions of its HTTP checkout.

#![cfg(unix)]

mod checkout;
mod shop;
mod with_broker;
mod with_driver;
mod with_handler;
mod with_operation;
