//! The arguments of `top`.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use quorate_actors::monitoring::client_stats::Order;

/// The arguments of `top`.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// Print one report and exit, as happens with --json or when the output is not a terminal
    #[arg(long)]
    pub once: bool,
    /// The column to sort clients by; `share` is a client's largest share of any other column
    #[arg(long, value_name = "COLUMN", default_value = "share", value_parser = order())]
    pub sort: Order,
    /// List only the clients whose address, program or user contains this text
    #[arg(long, value_name = "TEXT")]
    pub find: Option<String>,
    /// Close a connection, named as in the list: n2/10.0.0.7:41234. Its program may connect again
    #[arg(long, value_name = "CLIENT", conflicts_with_all = ["once", "sort", "find"])]
    pub close: Option<String>,
}

fn order() -> impl TypedValueParser<Value = Order> {
    let named = |name: String| Order::ALL.into_iter().find(|order| order.name() == name);
    PossibleValuesParser::new(Order::ALL.map(Order::name))
        .map(move |name| named(name).unwrap_or_default())
}
