//! MetadataActor writes the data directory's small files: the store id, the members' disks, the
//! levels and the first start. It has its own thread, so that their syncs delay neither
//! heartbeats nor the log.

use std::io;
use std::sync::Arc;

use actix::{Actor, AsyncContext, Context, StreamHandler};
use futures_util::stream::poll_fn;
use quorate_core::bootstrap::Record;
use quorate_core::replica::Shared;
use quorate_protocol::store::Incarnations;
use quorate_protocol::types::{Index, NodeId, StoreId};
use tokio::sync::{mpsc, oneshot};

use crate::node_status::metadata_handle::{Metadata, Write};
use crate::runtime::fatal::{exit, fatal};

/// Others reach it through [`Metadata`].
pub(crate) struct MetadataActor {
    pub(crate) metadata: Metadata,
    pub(crate) shared: Arc<Shared>,
    pub(crate) files: Box<dyn Incarnations>,
    pub(crate) first_start: Option<Box<dyn Record>>,
    pub(crate) mailbox: Option<mpsc::UnboundedReceiver<Write>>,
}

impl MetadataActor {
    fn remember(&mut self, member @ (node, added): (NodeId, Index), incarnation: u64) {
        let disks = &self.metadata.disks;
        if disks.get().contains_key(&member) || self.shared.is_directory_lost() {
            return;
        }
        if let Err(error) = self.files.remember(node, added, incarnation) {
            fatal(
                exit::DISK,
                format_args!("disk error: cannot remember the incarnation of node {node}: {error}"),
            );
        }
        disks.set(self.files.known());
    }

    /// A number that the log has can be found there again. If a handshake waits, the log lacks it.
    fn remember_store(&mut self, number: StoreId, waiting: Option<oneshot::Sender<()>>) {
        let recorded = &self.metadata.store;
        if recorded.copy() != number && !self.shared.is_directory_lost() {
            let written = self.files.remember_store(number);
            match written {
                Ok(()) => recorded.set(number),
                Err(error) if waiting.is_some() => {
                    fatal(exit::DISK, format_args!("disk error: cannot record the store: {error}"));
                }
                Err(_) => warn_if_unsaved("the store id", written),
            }
        }
        if let Some(done) = waiting {
            let _ = done.send(());
        }
    }

    fn require_level(&mut self, level: u64) {
        warn_if_unsaved("which format version the data needs", self.files.require_level(level));
    }

    fn record_first_start(&mut self, write: impl FnOnce(&mut Box<dyn Record>) -> io::Result<()>) {
        if let Some(Err(error)) = self.first_start.as_mut().map(write) {
            fatal(exit::DISK, format_args!("disk error: cannot record the first start: {error}"));
        }
    }
}

impl Actor for MetadataActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        if let Some(mut mailbox) = self.mailbox.take() {
            ctx.add_stream(poll_fn(move |task| mailbox.poll_recv(task)));
        }
    }
}

impl StreamHandler<Write> for MetadataActor {
    fn handle(&mut self, write: Write, _: &mut Self::Context) {
        match write {
            Write::Disk { member, incarnation, done, .. } => {
                self.remember(member, incarnation);
                let _ = done.send(());
            }
            Write::Store { number, done } => self.remember_store(number, done.map(|it| it.0)),
            Write::RequiredLevel(level) => self.require_level(level),
            Write::CommonLevel(level) => {
                warn_if_unsaved("which version the members run", self.files.remember_level(level));
            }
            Write::RefusedBy(nodes) => self.record_first_start(|record| record.refused(&nodes)),
            Write::Begun => self.record_first_start(|record| record.begun()),
            Write::Halt(why) => fatal(exit::WRONG_DATA_DIRECTORY, why),
            Write::Fenced(why) => {
                fatal(exit::WRONG_DATA_DIRECTORY, self.files.record_fenced(&why));
            }
            Write::WentBack(node) => {
                let why = quorate_core::start::went_back(node);
                log::warn!("node: {}", self.files.record_fenced(&why));
            }
        }
    }
}

fn warn_if_unsaved(what: &str, result: io::Result<()>) {
    if let Err(error) = result {
        log::warn!("node: cannot save {what}: {error}");
    }
}
