//! Decides whether our queue may be bound to the exchange of the results, and whether it would get them.
//!
//! A binding only adds copies, with one exception. A message that fits no other binding is routable through ours. So it no
//! longer goes to the alternate exchange, or back to a publisher that set `mandatory`, and it is lost.
//!
//! Only another binding that takes all our messages rules that out, and only the management API shows bindings. AMQP shows an
//! alternate exchange in an argument, but not one in a policy, and nothing shows whether a publisher sets `mandatory`.

use super::topology::Exchange;
use crate::guest::Findings;
use crate::service::ALL_KEYS;

/// These types give each message to only one of their queues.
const SHARING: [&str; 4] = ["x-consistent-hash", "x-local-random", "x-modulus-hash", "x-random"];
const KEYS_SHOWN_MAX: usize = 5;
pub(super) const SHOW_BINDINGS: &str = "add `?management=http://HOST:15672` to the address, with a user who may see the exchange's bindings there";

/// Whether the key `#` gets every message from this type of exchange. A binding without arguments fits all headers.
pub(super) fn needs_no_key(kind: &str) -> bool {
    matches!(kind, "topic" | "fanout" | "headers")
}

/// `key` is that of `--results-key`.
pub(super) fn judge(name: &str, exchange: &Exchange, key: Option<&str>, findings: &mut Findings) {
    let kind = exchange.kind.as_deref();
    if let Some(kind) = kind.filter(|kind| SHARING.contains(kind)) {
        findings.obstacles.push(format!(
            "the exchange `{name}` has the type {kind}, so the run's queue would take results from its other queues: \
             give --results an exchange that copies them"
        ));
        return;
    }
    if let (Some(kind), None) = (kind, key)
        && !needs_no_key(kind)
    {
        findings.obstacles.push(format!(
            "the exchange `{name}` has the type {kind}, and no key gets all its messages: give --results-key with \
             the routing key of the results{}",
            bound_keys(exchange)
        ));
        return;
    }

    let Some(diversion) = diversion(name, exchange, key.unwrap_or(ALL_KEYS)) else { return };
    let advice = match &exchange.bindings {
        None => SHOW_BINDINGS.to_owned(),
        Some(bindings) if !bindings.is_empty() && matches!(kind, Some("topic" | "direct")) => {
            format!("give --results-key a key that a queue is bound with{}", bound_keys(exchange))
        }
        Some(_) => "give --results the exchange from which a queue takes all results".to_owned(),
    };
    findings.hazards.push(format!("{diversion}: {advice}"));
}

/// How a binding with this key can make others lose messages; `None` if another binding is known to take all that it would.
pub(super) fn diversion(name: &str, exchange: &Exchange, key: &str) -> Option<String> {
    if !exchange.queues_that_take(key).is_empty() {
        return None;
    }
    let doubt = match exchange.bindings {
        Some(_) => "no queue takes all those messages",
        None => "queuebench cannot see whether a queue takes all those messages",
    };
    let alternate = match &exchange.alternate {
        Some(alternate) => format!("its alternate exchange `{alternate}`"),
        None => "an alternate exchange".to_owned(),
    };
    Some(format!(
        "the run would bind `{key}` to the exchange `{name}`, and {doubt}. Its queue would take others' unrouted messages, which now go to {alternate} \
         or back to their publisher"
    ))
}

/// A remark in brackets that names the keys of the bindings. Empty unless the server shows some.
fn bound_keys(exchange: &Exchange) -> String {
    let mut keys: Vec<String> =
        exchange.bindings.iter().flatten().map(|binding| format!("`{}`", binding.key)).collect();
    if keys.is_empty() {
        return String::new();
    }
    keys.sort_unstable();
    keys.dedup();
    let more = if keys.len() > KEYS_SHOWN_MAX { " and more" } else { "" };
    keys.truncate(KEYS_SHOWN_MAX);
    format!(" (its bindings have {}{more})", keys.join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::topology::Binding;
    use super::*;

    /// What a run does with an exchange that shows no alternate. In a headers exchange, a key stands for a header to look for.
    fn decision(kind: Option<&str>, keys: Option<&[&str]>, key: Option<&str>) -> &'static str {
        let mut exchange = Exchange { kind: kind.map(str::to_owned), alternate: None, bindings: None };
        if let Some(keys) = keys {
            let bindings = exchange.bindings.insert(Vec::new());
            for &key in keys {
                bindings.push(Binding {
                    key: key.to_owned(),
                    selects_headers: !key.is_empty(),
                    ..Binding::default()
                });
            }
        }
        let mut findings = Findings::default();
        judge("events", &exchange, key, &mut findings);
        match [&findings.obstacles, &findings.hazards].map(Vec::len) {
            [1, 0] => "refuses",
            [0, 1] => "needs --allow-harm",
            [0, 0] => "goes on",
            _ => panic!("{findings:?}"),
        }
    }

    #[test]
    fn a_binding_is_refused_unless_another_is_known_to_cover_it() {
        let invoices = Some(&["invoice.*"][..]);
        assert_eq!(decision(None, None, None), "needs --allow-harm");
        assert_eq!(decision(Some("fanout"), None, None), "needs --allow-harm");
        assert_eq!(decision(Some("fanout"), Some(&[]), None), "needs --allow-harm");
        assert_eq!(decision(Some("topic"), None, Some("invoice.new")), "needs --allow-harm");
        assert_eq!(decision(Some("topic"), invoices, None), "needs --allow-harm");
        assert_eq!(decision(Some("topic"), invoices, Some("refund.new")), "needs --allow-harm");
        assert_eq!(decision(Some("topic"), invoices, Some("invoice.#")), "needs --allow-harm");
        assert_eq!(decision(Some("topic"), invoices, Some("*.new")), "needs --allow-harm");
        assert_eq!(decision(Some("direct"), invoices, Some("invoice.new")), "needs --allow-harm");
        assert_eq!(decision(Some("headers"), invoices, None), "needs --allow-harm");

        assert_eq!(decision(Some("fanout"), invoices, None), "goes on");
        assert_eq!(decision(Some("topic"), invoices, Some("invoice.new")), "goes on");
        assert_eq!(decision(Some("topic"), invoices, Some("invoice.*")), "goes on");
        assert_eq!(decision(Some("topic"), Some(&["invoice.#"]), Some("invoice.*.#")), "goes on");
        assert_eq!(decision(Some("topic"), Some(&["#"]), None), "goes on");
        assert_eq!(decision(Some("direct"), Some(&["invoice"]), Some("invoice")), "goes on");
        assert_eq!(decision(Some("headers"), Some(&[""]), None), "goes on");
    }

    #[test]
    fn an_exchange_that_would_not_copy_the_results_to_us_is_refused() {
        assert_eq!(decision(Some("direct"), None, None), "refuses");
        assert_eq!(decision(Some("x-consistent-hash"), None, Some("1")), "refuses");
    }
}
