//! With `--on`, the runner serves the metrics.

use super::Hosts;
use crate::metrics::{
    FLAG, OF_A_QUEUE, address_of, assert_sums_up, await_growth, interrupt, scrape_until_end,
};
use crate::nats::{Nats, light_load};
use crate::{assert_exit, record};

#[test]
#[ignore = "needs NATS and sshd"]
fn the_runner_serves_the_metrics_of_one_host_and_of_several() {
    let hosts = Hosts::start(&format!("window = '100ms'\n{}", light_load("200ms")));
    let nats = Nats::start();
    for names in ["a", "a,b"] {
        let line = format!("{} {FLAG}", super::compare(&nats));
        let mut endless = hosts.begin_on(names, &format!("{line} --duration 1h"));
        await_growth(&address_of(&mut endless), "nats", &OF_A_QUEUE);
        interrupt(endless);

        let (run, last) = scrape_until_end(hosts.begin_on(names, &line));
        assert_exit(&run, 0);
        assert!(!crate::text(&run.stderr).contains("serving metrics"), "the host listens too");
        assert_sums_up(&last, &[record(hosts.dir.path())]);
    }
}
