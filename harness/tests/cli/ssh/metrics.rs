//! With `--on`, the runner serves the metrics.

use super::Hosts;
use crate::metrics::{FLAG, assert_follow, scrape_until_end};
use crate::nats::{Nats, light_load};
use crate::{assert_exit, record};

#[test]
#[ignore = "needs NATS and sshd"]
fn the_runner_serves_the_metrics_of_one_host_and_of_several() {
    let hosts = Hosts::start(&format!("window = '100ms'\n{}", light_load("2s")));
    let nats = Nats::start();
    for names in ["a", "a,b"] {
        let (run, scrapes) =
            scrape_until_end(hosts.begin_on(names, &format!("{} {FLAG}", super::compare(&nats))));
        assert_exit(&run, 0);
        assert!(!crate::text(&run.stderr).contains("serving metrics"), "the host listens too");
        assert_follow(&scrapes, &[record(hosts.dir.path())], "steady");
    }
}
