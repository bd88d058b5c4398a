//! What the releases promise beyond their names, which `.ci/released-api` checks, and their shapes in `released_types`.

/// Auto traits that a private field can take away unnoticed.
const _: () = {
    const fn unwind_safe<T: std::panic::UnwindSafe>() {}
    unwind_safe::<queuebench_system::pipeline::config::Env>();
    unwind_safe::<&queuebench_system::pipeline::config::Env>();
    unwind_safe::<queuebench_system::raft::identity::Identity>();
    unwind_safe::<&queuebench::recorder::SendRecorder>();
    unwind_safe::<&queuebench::recorder::AckRecorder>();
    unwind_safe::<&queuebench::recorder::ReceiveRecorder>();
};

/// This struct has no constructor, so users name all its fields.
const _: queuebench::run::Gates = queuebench::run::Gates { gates: Vec::new(), baseline: None };

#[test]
fn backends_sort_as_they_are_listed() {
    assert!(queuebench::subject::Backend::ALL.is_sorted());
}
