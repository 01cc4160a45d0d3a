//! Validation of the benchmark's arguments.

use std::time::Duration;

use quorate_client::{Consistency, Limits};
use serde_json::{Value, json};

use super::options::{Arrivals, Distribution, Operation, Options};
use crate::Error;

/// Key prefixes that keep the benchmark away from real data. The first that fits is used.
const PREFIXES: [&str; 4] = ["bench/", "b/", "b", ""];

/// The size at which `append` resets a value. Appending to longer values costs more, and the load
/// should be the same throughout a run.
pub(super) const APPENDED_BYTES: u64 = 64 << 10;

/// The validated settings of a benchmark.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(super) what: Operation,
    pub(super) clients: usize,
    pub(super) outstanding: usize,
    pub(super) keys: u64,
    pub(super) key_bytes: usize,
    pub(super) prefix: &'static str,
    pub(super) distribution: Distribution,
    pub(super) value_bytes: usize,
    pub(super) reads: u32,
    pub(super) consistency: Consistency,
    pub(super) time: Duration,
    pub(super) warm_up: Duration,
    pub(super) prefill: bool,
    pub(super) rate: Option<u64>,
    pub(super) arrivals: Arrivals,
}

impl Settings {
    /// Validates the options.
    ///
    /// # Errors
    /// If an argument is invalid. The message says which values are allowed.
    pub fn of(options: &Options) -> Result<Self, Error> {
        between("--clients", options.clients as u64, 1, 10_000)?;
        between("--outstanding", options.outstanding as u64, 1, 1_000_000)?;
        between("--keys", options.keys, 1, 1_000_000_000)?;
        between("--seconds", options.seconds, 1, 86_400)?;
        between("--warm-up", options.warm_up, 0, 86_400)?;
        between("--reads", options.reads.into(), 0, 100)?;
        between("--rate", options.rate.unwrap_or(1), 1, 100_000_000)?;
        if options.outstanding < options.clients {
            return Err(Error::usage(format!(
                "--outstanding {} is less than --clients {}: each client needs a request of its own",
                options.outstanding, options.clients
            )));
        }
        if options.what == Operation::Append && options.value_bytes as u64 > APPENDED_BYTES {
            return Err(Error::usage(format!(
                "--value-bytes {} is over {APPENDED_BYTES}, the largest size that values reach in \
                 this benchmark",
                options.value_bytes
            )));
        }
        let digits = (options.keys - 1).to_string().len();
        let fits = |prefix: &&str| prefix.len() + digits <= options.key_bytes;
        let Some(prefix) = PREFIXES.into_iter().find(fits) else {
            return Err(Error::usage(format!(
                "--key-bytes {} is too small: numbering {} keys needs {digits} bytes",
                options.key_bytes, options.keys
            )));
        };
        Ok(Self {
            what: options.what,
            clients: options.clients,
            outstanding: options.outstanding,
            keys: options.keys,
            key_bytes: options.key_bytes,
            prefix,
            distribution: options.distribution,
            value_bytes: options.value_bytes,
            reads: options.reads,
            consistency: options.consistency,
            time: Duration::from_secs(options.seconds),
            warm_up: Duration::from_secs(options.warm_up),
            prefill: options.prefill,
            rate: options.rate,
            arrivals: options.arrivals,
        })
    }

    /// Checks the key and value sizes against the cluster's limits.
    ///
    /// # Errors
    /// If a size exceeds its limit.
    pub(super) fn fit(&self, limits: &Limits) -> Result<(), Error> {
        let key = ("--key-bytes", self.key_bytes as u64, limits.key_bytes, "key_bytes");
        let value = ("--value-bytes", self.value_bytes as u64, limits.value_bytes, "value_bytes");
        for (flag, asked, most, limit) in [key, value] {
            if asked > most {
                let text = format!("{flag} {asked} is over the cluster's limits.{limit} of {most}");
                return Err(Error::usage(text));
            }
        }
        Ok(())
    }

    /// How many requests client `number` may have in flight.
    pub(super) fn share(&self, number: usize) -> usize {
        self.outstanding / self.clients + usize::from(number < self.outstanding % self.clients)
    }

    /// Whether some of the requests are reads.
    pub(super) fn reads_at_all(&self) -> bool {
        self.what == Operation::Get || self.what == Operation::Mixed && self.reads > 0
    }

    /// Whether the run writes any key.
    pub(super) fn writes_at_all(&self) -> bool {
        let only_reads =
            self.what == Operation::Get || self.what == Operation::Mixed && self.reads == 100;
        self.prefill || !only_reads
    }

    /// The settings that affect the result, as JSON. Those that do not apply are null.
    pub(super) fn json(&self) -> Value {
        let mixed = self.what == Operation::Mixed;
        json!({
            "keys": self.keys, "key_bytes": self.key_bytes,
            "distribution": self.distribution.as_str(),
            "reads_percent": mixed.then_some(self.reads),
            "consistency": self.reads_at_all().then(|| self.consistency.as_str()),
            "rate": self.rate, "arrivals": self.rate.map(|_| self.arrivals.as_str()),
            "seconds": self.time.as_secs(), "warm_up_seconds": self.warm_up.as_secs(),
            "prefill": self.prefill,
        })
    }

    /// A one-line summary of the settings.
    pub(super) fn words(&self) -> String {
        let plural = |count, one| format!("{count} {one}{}", if count == 1 { "" } else { "s" });
        let clients = plural(self.clients as u64, "client");
        let keys = plural(self.keys, "key");
        let mut words =
            format!("{clients}, {} outstanding, {} B values", self.outstanding, self.value_bytes);
        words.push_str(&format!(", {keys} {}", self.distribution.as_str()));
        if self.what == Operation::Mixed {
            words.push_str(&format!(", {} % reads", self.reads));
        }
        if self.reads_at_all() {
            words.push_str(&format!(", {}", self.consistency.as_str()));
        }
        match self.rate {
            None => words.push_str(", closed loop"),
            Some(rate) => {
                words.push_str(&format!(", open loop, {rate}/s {}", self.arrivals.as_str()));
            }
        }
        words
    }
}

fn between(flag: &str, value: u64, least: u64, most: u64) -> Result<(), Error> {
    if (least..=most).contains(&value) {
        return Ok(());
    }
    Err(Error::usage(format!("{flag} {value} is not between {least} and {most}")))
}

/// Parses a command line into settings, for the benchmark's unit tests.
#[cfg(test)]
pub(super) fn parsed(words: &str) -> Result<Settings, Error> {
    use Operation::{Append, Cas, Get, Mixed, Put};
    let words: Vec<&str> = words.split_whitespace().collect();
    let value = |flag| words.windows(2).find(|pair| pair[0] == flag).map(|pair| pair[1]);
    let number = |flag| value(flag).map(|word| word.parse::<u64>().unwrap());
    let size = |flag| value(flag).map(|word| word.parse::<usize>().unwrap());
    Settings::of(&Options {
        what: [Append, Cas, Get, Mixed, Put]
            .into_iter()
            .find(|it| it.as_str() == words[0])
            .unwrap(),
        clients: size("--clients").unwrap_or(4),
        watchers: 0,
        outstanding: size("--outstanding").unwrap_or(256),
        keys: number("--keys").unwrap_or(10_000),
        key_bytes: size("--key-bytes").unwrap_or(16),
        distribution: match value("--distribution") {
            Some("zipf") => Distribution::Zipf,
            Some("sequential") => Distribution::Sequential,
            _ => Distribution::Uniform,
        },
        value_bytes: size("--value-bytes").unwrap_or(256),
        reads: number("--reads").unwrap_or(50).try_into().unwrap(),
        consistency: Consistency::Linearizable,
        seconds: number("--seconds").unwrap_or(10),
        warm_up: number("--warm-up").unwrap_or(1),
        prefill: false,
        rate: number("--rate"),
        arrivals: match value("--arrivals") {
            Some("poisson") => Arrivals::Poisson,
            _ => Arrivals::Constant,
        },
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn what_cannot_be_done_is_refused_by_name() {
        let most = u64::MAX;
        for (words, said) in [
            ("put --clients 0", "--clients 0 is not between 1 and 10000"),
            ("put --outstanding 3", "--outstanding 3 is less than --clients 4"),
            ("mixed --reads 101", "--reads 101 is not between 0 and 100"),
            ("put --rate 0", "--rate 0 is not between 1"),
            ("put --keys 0", "--keys 0 is not"),
            ("put --seconds 0", "--seconds 0 is not"),
            (&format!("put --seconds {most}"), "is not between 1 and 86400"),
            (&format!("put --keys {most}"), "--keys"),
            (&format!("put --rate {most}"), "--rate"),
            (&format!("put --outstanding {most}"), "--outstanding"),
            (&format!("put --clients {most}"), "--clients"),
            ("append --value-bytes 65537", "--value-bytes 65537 is over 65536"),
            ("put --key-bytes 3", "--key-bytes 3 is too small: numbering 10000 keys needs 4 bytes"),
        ] {
            let failed = parsed(words).expect_err(words);
            assert_matches!(failed.cause, crate::Cause::Usage, "{words}");
            assert!(failed.message.contains(said), "{words}: {}", failed.message);
        }
    }

    #[test]
    fn what_the_cluster_does_not_take_is_refused_before_it_is_sent() {
        let limits = Limits::default();
        parsed("put").unwrap().fit(&limits).unwrap();
        let failed = parsed("put --value-bytes 1572865").unwrap().fit(&limits).unwrap_err();
        assert_eq!(
            failed.message,
            "--value-bytes 1572865 is over the cluster's limits.value_bytes of 1572864"
        );
    }

    #[test]
    fn what_may_be_under_way_is_shared_out_to_the_last_request() {
        for (outstanding, clients) in [(1, 1), (7, 3), (256, 32), (1_000, 100)] {
            let words = format!("put --clients {clients} --outstanding {outstanding}");
            let settings = parsed(&words).unwrap();
            let sum: usize = (0..clients).map(|number| settings.share(number)).sum();
            assert_eq!(sum, outstanding);
        }
    }
}
