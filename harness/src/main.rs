//! The `queuebench` program.

fn main() -> std::process::ExitCode {
    queuebench::Harness::new().main()
}
