//! The argument names of the operations that a transaction may contain. The decoder refuses other
//! names. Tools use the lists to locate mistakes in a transaction that a user typed.

pub(super) const PUT: [&str; 5] = ["key", "value", "lease", "return_previous", "ttl_ms"];
pub(super) const APPEND: [&str; 2] = ["key", "value"];
pub(super) const GET: [&str; 5] = ["key", "consistency", "revision", "min_revision", "max_age_ms"];
pub(super) const DELETE: [&str; 2] = ["key", "return_previous"];
pub(super) const COMPARE_AND_SWAP: [&str; 4] = ["key", "expect", "value", "ttl_ms"];
pub(super) const INCREMENT: [&str; 3] = ["key", "by", "ttl_ms"];
pub(super) const TOUCH: [&str; 2] = ["key", "ttl_ms"];
pub(super) const QUEUE_PUT: [&str; 3] = ["queue", "value", "delay_ms"];
pub(super) const QUEUE_TAKE: [&str; 5] =
    ["queue", "ttl_ms", "retry_delay_ms", "max_attempts", "dead"];
pub(super) const QUEUE_ACKNOWLEDGE: [&str; 3] = ["queue", "number", "fence"];
pub(super) const QUEUE_GIVE_BACK: [&str; 8] =
    ["queue", "number", "fence", "error", "untried", "retry_delay_ms", "max_attempts", "dead"];
pub(super) const QUEUE_RETRY: [&str; 3] = ["queue", "number", "to"];
pub(super) const QUEUE_REMOVE: [&str; 3] = ["queue", "number", "force"];
pub(super) const RANGE: [&str; 11] = [
    "start",
    "end",
    "prefix",
    "limit",
    "reverse",
    "keys_only",
    "count_only",
    "consistency",
    "revision",
    "min_revision",
    "max_age_ms",
];
pub(super) const DELETE_RANGE: [&str; 4] = ["start", "end", "prefix", "return_previous"];
pub(super) const TRANSACTION: [&str; 3] = ["compare", "success", "failure"];
/// The field names of a comparison.
pub const COMPARE: [&str; 9] = [
    "key",
    "op",
    "target",
    "value",
    "version",
    "create_revision",
    "mod_revision",
    "lease",
    "number",
];

/// The argument names of `op`, or `None` if a transaction cannot contain that operation.
#[must_use]
pub fn arguments_of(op: &str) -> Option<&'static [&'static str]> {
    Some(match op {
        "put" => &PUT,
        "append" => &APPEND,
        "get" => &GET,
        "delete" => &DELETE,
        "increment" => &INCREMENT,
        "range" => &RANGE,
        "delete_range" => &DELETE_RANGE,
        "transaction" => &TRANSACTION,
        "touch" => &TOUCH,
        "queue_put" => &QUEUE_PUT,
        "queue_take" => &QUEUE_TAKE,
        "queue_acknowledge" => &QUEUE_ACKNOWLEDGE,
        "queue_give_back" => &QUEUE_GIVE_BACK,
        "queue_retry" => &QUEUE_RETRY,
        "queue_remove" => &QUEUE_REMOVE,
        _ => return None,
    })
}
