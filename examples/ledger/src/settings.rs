//! Typed settings, which follow one key without a request for each use.

use quorate_client::Client;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub const KEY: &str = "config/ledger";
const DEFAULTS: Settings = Settings { largest_payment: 1_000 };

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    pub largest_payment: u32,
}

/// The newest valid settings, also during an outage. They are `None` until some have been read.
pub fn follow(client: &Client) -> watch::Receiver<Option<Settings>> {
    let (sender, receiver) = watch::channel(None);
    let mut view = client.view(KEY);
    tokio::spawn(async move {
        if let Err(error) = view.ready().await {
            log::error!("the settings cannot be read: {error}");
        }
        loop {
            view.changed().await;
            match view.get_json(KEY) {
                Ok(settings) => _ = sender.send_replace(settings.or(Some(DEFAULTS))),
                Err(error) => log::warn!("the settings stay as they were: {error}"),
            }
        }
    });
    receiver
}
