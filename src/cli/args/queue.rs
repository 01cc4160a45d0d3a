//! The arguments of `queue`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use quorate_tools::text::waiting;

use super::Escapes;
use super::value_parsers::typed;

/// The subcommands of `queue`.
#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// List the queues that have items, with their counts
    List {
        /// List only the queues whose names begin with this
        prefix: Option<String>,
    },
    /// Count a queue's items. Dead items include those in its dead-letter queue NAME/dead
    Count {
        /// The queue's name
        name: String,
    },
    /// Print a queue's items with their attempts and last errors, without taking any
    Show {
        /// The queue's name
        name: String,
        /// Print only these items
        numbers: Vec<u64>,
        /// Print only the items in this state
        #[arg(long, value_enum, conflicts_with = "numbers")]
        state: Option<QueueState>,
        /// Print at most this many items
        #[arg(long, value_name = "N", conflicts_with = "numbers")]
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        limit: Option<u64>,
    },
    /// Add an item, and print its number
    Put(QueuePutArgs),
    /// Move dead items back to their queue with fresh attempts, or make delayed items ready now
    Retry {
        /// The items
        #[command(flatten)]
        items: ChosenItems,
        /// Move the items to the end of this queue. With --all, also those that are not dead
        #[arg(long, value_name = "QUEUE")]
        to: Option<String>,
        /// Retry only the items that died in this queue. Items outside QUEUE/dead return only to a
        /// queue that you name, since whoever may write them can forge their origin
        #[arg(long, value_name = "QUEUE")]
        from: Option<String>,
    },
    /// Remove items for good
    Remove {
        /// The items
        #[command(flatten)]
        items: ChosenItems,
        /// With --all: only the items in this state
        #[arg(long, value_enum, conflicts_with = "numbers")]
        state: Option<QueueState>,
        /// Also remove taken items. Their workers can then no longer acknowledge them
        #[arg(long)]
        force: bool,
    },
}

/// The state of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum QueueState {
    /// A worker can take it now
    Ready,
    /// A worker has it
    Taken,
    /// It waits for its due time
    Delayed,
}

/// The items that `queue retry` or `queue remove` changes.
#[derive(Debug, Args)]
pub struct ChosenItems {
    /// The queue that has the items now, such as mails/dead
    pub name: String,
    /// The items' numbers, as `queue show` prints them
    #[arg(required_unless_present = "all")]
    pub numbers: Vec<u64>,
    /// All items of the queue; for `retry`, all dead ones
    #[arg(long, conflicts_with = "numbers")]
    pub all: bool,
    /// With --all: do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

/// The arguments of `queue put`.
#[derive(Debug, Args)]
pub struct QueuePutArgs {
    /// The queue's name
    #[arg(value_parser = typed)]
    pub name: String,
    /// The value [default: standard input]
    #[arg(allow_negative_numbers = true, value_parser = typed)]
    pub value: Option<String>,
    /// Read the value from this file; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub file: Option<PathBuf>,
    /// Let no worker take the item before this time has passed, such as 30s, 5m or 1d
    #[arg(long, value_name = "TIME", value_parser = waiting)]
    pub delay: Option<u64>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}
