//! When a record's key expires.

use quorate_protocol::wire::client::LeaseOp;
use serde_json::{Map, Value};

use crate::cli::shared::wall_clock::now_ms;

const TTL: &str = "ttl_ms";
const EXPIRES: &str = "expires_ms";

/// An earlier time, in 1973, is probably meant in seconds.
const EARLIEST_MS: u64 = 100_000_000_000;

/// When a key expires. If both fields are set, the earlier counts. The default is never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// This long after it is imported.
    pub ttl_ms: Option<u64>,
    /// At this Unix time.
    pub expires_ms: Option<u64>,
}

impl Expiry {
    /// The names of the fields, in JSON and in a table's header.
    pub(super) const FIELDS: [&str; 2] = [TTL, EXPIRES];

    /// The expiry of a key that has this long left now.
    pub(crate) fn after(left_ms: u64) -> Self {
        let ttl_ms = Some(left_ms).filter(|left_ms| *left_ms != 0);
        Self { ttl_ms, expires_ms: Some(now_ms().saturating_add(left_ms)) }
    }

    /// Reads the fields of a JSON record.
    pub(super) fn of_object(object: &Map<String, Value>) -> Result<Self, String> {
        Self::FIELDS.into_iter().try_fold(Self::default(), |expiry, name| match object.get(name) {
            None | Some(Value::Null) => Ok(expiry),
            Some(Value::String(text)) => expiry.with(name, text),
            Some(other) => expiry.with(name, &other.to_string()),
        })
    }

    /// Sets the field `name`. As in Redis's answers, -1 is never and -2 is a key that is gone.
    pub(super) fn with(self, name: &str, text: &str) -> Result<Self, String> {
        let text = text.trim();
        let text = text.strip_suffix(".0").filter(|whole| !whole.is_empty()).unwrap_or(text);
        match (name, text.parse()) {
            _ if matches!(text, "" | "-1") => Ok(self),
            _ if text == "-2" => Ok(Self { expires_ms: Some(0), ..self }),
            (TTL, Ok(ms @ 1..=LeaseOp::LONGEST_MS)) => Ok(Self { ttl_ms: Some(ms), ..self }),
            (EXPIRES, Ok(ms @ EARLIEST_MS..=LeaseOp::LONGEST_MS)) => {
                Ok(Self { expires_ms: Some(ms), ..self })
            }
            (TTL, _) => Err(format!(
                "`{TTL}` must be a whole number of milliseconds above 0, or -1 for a key that never \
                 expires"
            )),
            _ => Err(format!("`{EXPIRES}` must be a Unix time in milliseconds, or -1 for never")),
        }
    }

    /// Adds the fields to a JSON record.
    pub(crate) fn write(self, record: &mut Map<String, Value>) {
        for (name, number) in [(TTL, self.ttl_ms), (EXPIRES, self.expires_ms)] {
            record.extend(number.map(|number| (name.to_owned(), number.into())));
        }
    }

    /// How long the key would last if it were written now; `None` for ever.
    pub(crate) fn left_ms(self) -> Option<u64> {
        let until_then = self.expires_ms.map(|end| end.saturating_sub(now_ms()));
        until_then.into_iter().chain(self.ttl_ms).min()
    }

    pub(crate) fn is_over(self) -> bool {
        self.left_ms() == Some(0)
    }
}
