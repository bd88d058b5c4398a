//! What the user is told about a request: its mistakes, and how it was read. The command line names a setting by its
//! flag, and a load test by its method.

/// What the command line, or a load test, calls each setting that both have.
pub(crate) struct Names {
    pub(crate) backends: &'static str,
    pub(crate) profile: &'static str,
    pub(crate) rate: &'static str,
    pub(crate) duration: &'static str,
    pub(crate) payload: &'static str,
    pub(crate) consumers: &'static str,
    pub(crate) replicas: &'static str,
    pub(crate) trials: &'static str,
    pub(crate) faults: &'static str,
    pub(crate) slo: &'static str,
    pub(crate) gate: &'static str,
    pub(crate) baseline: &'static str,
    pub(crate) sweep: &'static str,
    pub(crate) hold: &'static str,
    pub(crate) from: &'static str,
    pub(crate) to: &'static str,
}

pub(super) const FLAGS: Names = Names {
    backends: "--backends",
    profile: "--profile",
    rate: "--rate",
    duration: "--duration",
    payload: "--payload",
    consumers: "--consumers",
    replicas: "--replicas",
    trials: "--trials",
    faults: "--faults",
    slo: "--slo",
    gate: "--gate",
    baseline: "--baseline",
    sweep: "--sweep",
    hold: "--hold",
    from: "--from",
    to: "--to",
};

const METHODS: Names = Names {
    backends: ".backends()",
    profile: ".profile()",
    rate: ".rate()",
    duration: ".duration()",
    payload: ".payload()",
    consumers: ".consumers()",
    replicas: ".replicas()",
    trials: ".trials()",
    faults: ".fault()",
    slo: ".slo()",
    gate: ".gate()",
    baseline: ".baseline()",
    sweep: ".sweep()",
    hold: ".hold()",
    from: ".capacity(from, _)",
    to: ".capacity(_, to)",
};

/// A mistake in what the user asked for, in the words of each front end.
#[derive(Debug, thiserror::Error)]
#[error("{for_command}")]
pub(crate) struct Usage {
    for_command: String,
    pub(crate) for_library: String,
}

impl Usage {
    /// Makes an error whose message is the same for the command line and for a load test.
    pub(crate) fn new(message: impl Into<String>) -> Self {
        let message = message.into();
        Self { for_command: message.clone(), for_library: message }
    }

    /// Makes an error whose message names settings. `message` is called twice: with the names of the flags, and with
    /// those of the methods of `LoadTest`.
    pub(crate) fn naming(message: impl Fn(&Names) -> String) -> Self {
        Self { for_command: message(&FLAGS), for_library: message(&METHODS) }
    }

    /// Fails with the problem that `find` returns, and passes if it returns `None`. `find` is called with the names of
    /// the flags and with those of the methods, and must find the same problem both times.
    pub(crate) fn check(find: impl Fn(&Names) -> Option<String>) -> Result<(), Self> {
        match find(&FLAGS).zip(find(&METHODS)) {
            Some((for_command, for_library)) => Err(Self { for_command, for_library }),
            None => Ok(()),
        }
    }
}

/// Takes what the user should know about the way a request was read. The front end decides where the lines go.
#[derive(Clone, Copy)]
pub(crate) struct Remarks<'a>(pub(crate) &'a dyn Fn(&str));

impl Remarks<'_> {
    /// For a request that is only tried, or whose remarks the user gets elsewhere.
    pub(crate) const IGNORED: Self = Self(&|_| ());

    pub(super) fn say(self, line: &str) {
        (self.0)(line);
    }

    pub(super) fn warn(self, text: &str) {
        self.say(&format!("warning: {text}"));
    }
}
