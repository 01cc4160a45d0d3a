//! `quorate playground`: connects a playground to the terminal.

use std::io::IsTerminal;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use indicatif::{ProgressBar, ProgressStyle};
use quorate_tools::playground::{self, Console, Options, Statuses};

use super::status::{ask_all, leader};
use crate::cli::args::{Chaos, PlaygroundArgs};
use crate::cli::shared::output::{Failed, print_line};
use crate::cli::shared::signals;

/// Runs `quorate playground`.
///
/// # Errors
/// If a node cannot be started or the script has a wrong command. Exits with 70 if data was lost.
pub async fn playground(args: &PlaygroundArgs) -> Result<(), Failed> {
    let chaos = args.chaos.map(|chaos| match chaos {
        Chaos::Calm => playground::Chaos::Calm,
        Chaos::Spicy => playground::Chaos::Spicy,
    });
    let options =
        Options { nodes: args.nodes, port: args.port, script: args.script.clone(), chaos };
    let summary = playground::run(&PlaygroundTerminal::new(), &options).await?;
    summary.lines.into_iter().try_for_each(print_line)?;
    Ok(summary.outcome?)
}

struct PlaygroundTerminal {
    bar: ProgressBar,
}

impl PlaygroundTerminal {
    fn new() -> Self {
        let bar = ProgressBar::new_spinner();
        bar.set_style(
            ProgressStyle::with_template("{msg}")
                .unwrap_or_else(|_| ProgressStyle::default_spinner()),
        );
        Self { bar }
    }
}

impl Console for PlaygroundTerminal {
    fn print(&self, line: &str) {
        if std::io::stderr().is_terminal() {
            self.bar.println(line);
        } else {
            let _ = print_line(line);
        }
    }

    fn show_status(&self, line: Box<dyn Fn() -> String + Send>) {
        let shown = self.bar.clone();
        tokio::spawn(async move {
            while !shown.is_finished() {
                shown.set_message(line());
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
        });
    }

    fn clear_status(&self) {
        self.bar.finish_and_clear();
    }

    fn stop_signal(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(signals::stop_or_hangup())
    }

    fn ask_nodes(&self, addresses: Vec<String>, timeout: Duration) -> LocalBoxFuture<'_, Statuses> {
        Box::pin(async move {
            let answers = ask_all(&addresses, timeout).await;
            let leader = leader(&answers).map(|status| status.node);
            let nodes = answers.into_iter().map(|it| (it.address, it.status.ok())).collect();
            Statuses { leader, nodes }
        })
    }
}
