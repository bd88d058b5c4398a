//! Chooses the side. A variable selects the portable one on Linux, since a flag in `RUSTFLAGS` would compile every
//! dependency again.

use std::env::var;

fn main() {
    println!("cargo::rustc-check-cfg=cfg(queuebench_portable)");
    println!("cargo::rerun-if-env-changed=QUEUEBENCH_PORTABLE");
    let is = |name, value| var(name).is_ok_and(|it| it == value);
    if is("QUEUEBENCH_PORTABLE", "1") || !is("CARGO_CFG_TARGET_OS", "linux") {
        println!("cargo::rustc-cfg=queuebench_portable");
    }
}
