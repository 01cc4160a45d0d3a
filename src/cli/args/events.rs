//! The arguments of `events`.

use clap::Args;

use super::past_time::{PastTime, past_time};

/// The arguments of `events`.
#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Begin at this time: 14:03, -8h or a full date [default: all that the nodes keep]
    #[arg(long, value_name = "WHEN", value_parser = past_time, allow_hyphen_values = true)]
    pub since: Option<PastTime>,
    /// Keep running, and print new events as they happen
    #[arg(short, long)]
    pub follow: bool,
}
