//! Signal handling: the first signal starts a graceful shutdown, the second exits at once. SIGHUP only starts the
//! shutdown.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::exit::Exit;
use crate::ui::{say, terminal};

/// Cancels `stop` at the first SIGINT, SIGTERM or SIGHUP. Call within a runtime.
pub(super) fn cancel_on_signal(stop: CancellationToken) {
    let (Ok(mut interrupt), Ok(mut terminate), Ok(mut hang_up)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()), signal(SignalKind::hangup()))
    else {
        say("warning: signals cannot be caught; Ctrl-C will end without an orderly stop");
        return;
    };
    // Owned by the runtime, which ends with the command.
    tokio::spawn(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hang_up.recv() => {}
        }
        say("stopping; once more to stop at once");
        stop.cancel();
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        terminal::close();
        // Child processes and containers either end with this process or are cleaned up by the next start.
        std::process::exit(i32::from(Exit::Interrupted.code()));
    });
}
