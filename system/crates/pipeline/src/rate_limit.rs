//! Token buckets: one for all requests, one per client.
//!
//! Clients share the total rate fairly. Each active client may use its equal share whatever the others do, and any
//! client may use capacity that others leave. To guarantee the shares, part of the total bucket is reserved for clients
//! within their share.
//!
//! The limiter has no clock; the caller passes the time. It keeps at most [`MAX_CLIENTS`] client buckets. At that limit
//! it evicts full buckets (clients idle long enough to regain their whole burst). If none is full, new clients share
//! one bucket.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Clients remembered at once.
pub(crate) const MAX_CLIENTS: usize = 10_000;

/// How many requests are let through; zero means without limit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct RateLimitConfig {
    /// Requests per second for all clients together.
    pub(crate) total_per_s: f64,
    /// Requests per second for each client.
    pub(crate) client_per_s: f64,
    /// Burst size, in seconds of the rate.
    pub(crate) burst_s: f64,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    at: Instant,
}

impl Bucket {
    fn level(&self, rate: f64, size: f64, now: Instant) -> f64 {
        (self.tokens + now.saturating_duration_since(self.at).as_secs_f64() * rate).min(size)
    }
}

/// Length of the periods in which active clients are counted.
const ACTIVE_PERIOD: Duration = Duration::from_secs(1);
/// The fraction of the total bucket that is reserved for clients within their share.
const RESERVED_FRACTION: f64 = 0.5;

/// What is known of one client.
#[derive(Clone, Copy, Debug)]
struct Client {
    /// Its own limit.
    limit: Bucket,
    /// Its share of the total rate.
    share: Bucket,
    /// The period of its last request.
    period: u64,
}

/// Counts the active clients of the current period and of the previous one.
#[derive(Clone, Copy, Debug)]
struct ActiveClients {
    begun: Instant,
    period: u64,
    now: u32,
    before: u32,
}

impl ActiveClients {
    fn advance(&mut self, now: Instant) {
        let periods = now.saturating_duration_since(self.begun).as_nanos() / ACTIVE_PERIOD.as_nanos();
        let periods = u32::try_from(periods).unwrap_or(u32::MAX);
        if periods > 0 {
            self.before = if periods == 1 { self.now } else { 0 };
            self.now = 0;
            self.period += u64::from(periods);
            self.begun = now;
        }
    }
}

/// Both limits with their state.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    config: RateLimitConfig,
    total: Bucket,
    clients: HashMap<IpAddr, Client>,
    newcomers: Client,
    active: ActiveClients,
    swept: Instant,
}

impl RateLimiter {
    /// Starts with full buckets.
    pub(crate) fn new(config: RateLimitConfig, now: Instant) -> Self {
        Self {
            config,
            total: Bucket { tokens: size(config.total_per_s, config.burst_s), at: now },
            clients: HashMap::new(),
            newcomers: Client::new(config, now),
            active: ActiveClients { begun: now, period: 1, now: 0, before: 0 },
            swept: now,
        }
    }

    /// Whether there is any limit at all.
    pub(crate) fn is_limiting(&self) -> bool {
        self.config.total_per_s > 0.0 || self.config.client_per_s > 0.0
    }

    /// Admits a request by taking a token from each bucket. A refused request takes none.
    ///
    /// # Errors
    /// How long until a token is available.
    pub(crate) fn admit(&mut self, client: IpAddr, now: Instant) -> Result<(), Duration> {
        let RateLimitConfig { total_per_s, client_per_s, burst_s } = self.config;
        self.active.advance(now);
        let mut active = self.active;
        let total = self.total;
        let client = self.client(client, now);
        if client.period != active.period {
            client.period = active.period;
            active.now += 1;
        }
        let outcome = (|| {
            if client_per_s > 0.0 {
                check(&client.limit, client_per_s, burst_s, now)?;
            }
            if total_per_s > 0.0 {
                let share = total_per_s / f64::from(active.now.max(active.before));
                let is_within = check(&client.share, share, burst_s, now).is_ok();
                let reserve = if is_within { 0.0 } else { size(total_per_s, burst_s) * RESERVED_FRACTION };
                check_above(&total, reserve, total_per_s, burst_s, now)?;
                // A client that uses spare capacity is not charged for it later.
                if is_within {
                    take(&mut client.share, share, burst_s, now);
                }
            }
            if client_per_s > 0.0 {
                take(&mut client.limit, client_per_s, burst_s, now);
            }
            Ok(())
        })();
        self.active = active;
        if outcome.is_ok() && total_per_s > 0.0 {
            take(&mut self.total, total_per_s, burst_s, now);
        }
        outcome
    }

    fn client(&mut self, client: IpAddr, now: Instant) -> &mut Client {
        let (config, period) = (self.config, self.active.period);
        let known = self.clients.contains_key(&client);
        // A sweep reads the whole table, so at most one a second.
        if !known && self.clients.len() >= MAX_CLIENTS && now - self.swept >= Duration::from_secs(1) {
            self.clients.retain(|_, client| !client.is_idle(config, period, now));
            self.swept = now;
        }
        if !known && self.clients.len() >= MAX_CLIENTS {
            return &mut self.newcomers;
        }
        self.clients.entry(client).or_insert_with(|| Client::new(config, now))
    }
}

impl Client {
    /// A client with full buckets.
    fn new(config: RateLimitConfig, now: Instant) -> Self {
        let full = |rate| Bucket { tokens: size(rate, config.burst_s), at: now };
        Self { limit: full(config.client_per_s), share: full(config.total_per_s), period: 0 }
    }

    /// Whether the client can be evicted without changing its limits.
    fn is_idle(&self, config: RateLimitConfig, period: u64, now: Instant) -> bool {
        let full = size(config.client_per_s, config.burst_s);
        let has_all = self.limit.level(config.client_per_s, full, now) >= full;
        self.period + 1 < period && (config.client_per_s == 0.0 || has_all)
    }
}

/// At least one token must fit, or nothing would ever pass.
fn size(rate: f64, burst_s: f64) -> f64 {
    (rate * burst_s).max(1.0)
}

fn check(bucket: &Bucket, rate: f64, burst_s: f64, now: Instant) -> Result<(), Duration> {
    check_above(bucket, 0.0, rate, burst_s, now)
}

/// Checks that a token is available above `reserve` tokens.
fn check_above(bucket: &Bucket, reserve: f64, rate: f64, burst_s: f64, now: Instant) -> Result<(), Duration> {
    let level = bucket.level(rate, size(rate, burst_s), now) - reserve;
    if level >= 1.0 { Ok(()) } else { Err(Duration::from_secs_f64(((1.0 - level) / rate).min(3_600.0))) }
}

fn take(bucket: &mut Bucket, rate: f64, burst_s: f64, now: Instant) {
    bucket.tokens = bucket.level(rate, size(rate, burst_s), now) - 1.0;
    bucket.at = now;
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;

    use super::*;

    fn client(index: u32) -> IpAddr {
        IpAddr::V4(Ipv4Addr::from(index))
    }

    #[test]
    fn one_client_at_its_limit_leaves_others_alone() {
        let now = Instant::now();
        let config = RateLimitConfig { total_per_s: 0.0, client_per_s: 10.0, burst_s: 1.0 };
        let mut limiter = RateLimiter::new(config, now);
        let passed = (0..100).filter(|_| limiter.admit(client(1), now).is_ok()).count();
        assert_eq!(passed, 10);
        assert_eq!(limiter.admit(client(1), now), Err(Duration::from_millis(100)));
        assert_eq!(limiter.admit(client(2), now), Ok(()));
        assert_eq!(limiter.admit(client(1), now + Duration::from_millis(101)), Ok(()));
    }

    #[test]
    fn a_greedy_client_leaves_others_their_share() {
        let start = Instant::now();
        let config = RateLimitConfig { total_per_s: 100.0, client_per_s: 0.0, burst_s: 1.0 };
        let mut limiter = RateLimiter::new(config, start);
        let (mut greedy, mut modest) = (0, 0);
        // 600 a second and 5 a second, for six seconds after one of the greedy client alone.
        for tick in 0..4_200_u32 {
            let now = start + Duration::from_secs(1) * tick / 600;
            greedy += u32::from(limiter.admit(client(1), now).is_ok());
            if tick >= 600 && tick % 120 == 0 {
                modest += u32::from(limiter.admit(client(2), now).is_ok());
            }
        }
        assert!(modest >= 27, "{modest} of 30 requests");
        // The burst plus seven seconds of the rate, less the reserve at the end.
        assert!(greedy + modest >= 740, "what others leave is used: {greedy}");
        let now = start + Duration::from_secs(60);
        let alone = (0..200).filter(|_| limiter.admit(client(1), now).is_ok()).count();
        assert_eq!(alone, 100, "a single client has the whole burst");
    }

    #[test]
    fn the_table_of_clients_is_bounded_and_forgets_the_idle() {
        let now = Instant::now();
        let config = RateLimitConfig { total_per_s: 0.0, client_per_s: 1.0, burst_s: 1.0 };
        let mut limiter = RateLimiter::new(config, now);
        for index in 0..u32::try_from(MAX_CLIENTS).unwrap() + 100 {
            let _ = limiter.admit(client(index), now);
        }
        assert_eq!(limiter.clients.len(), MAX_CLIENTS);
        assert!(limiter.admit(client(u32::MAX), now).is_err(), "newcomers share one bucket");
        assert_eq!(limiter.admit(client(u32::MAX), now + Duration::from_secs(2)), Ok(()));
        assert_eq!(limiter.clients.len(), 1);
    }

    proptest! {
        // Over any arrivals, no more pass than the burst plus the rate allows.
        #[test]
        fn never_more_than_rate_and_burst(gaps_ms in proptest::collection::vec(0u64..200, 1..200)) {
            let start = Instant::now();
            let config = RateLimitConfig { total_per_s: 20.0, client_per_s: 0.0, burst_s: 0.5 };
            let mut limiter = RateLimiter::new(config, start);
            let mut now = start;
            let mut passed = 0.0;
            for gap in gaps_ms {
                now += Duration::from_millis(gap);
                if limiter.admit(client(1), now).is_ok() {
                    passed += 1.0;
                }
            }
            prop_assert!(passed <= 10.0 + 20.0 * (now - start).as_secs_f64() + 1e-6);
        }
    }
}
