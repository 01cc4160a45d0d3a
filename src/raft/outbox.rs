//! Collects the effects of the inputs between two drains.

use crate::effects::{Effects, Fetch, Install, Refusal};
use crate::events::Note;
use crate::message::Message;
use crate::types::{Index, Membership, NodeId, Ticket};

/// The effects so far. Fields are named as in [`Effects`] and [`Persist`](crate::Persist).
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    messages: Vec<(NodeId, Message)>,
    then: Vec<(NodeId, Message)>,
    trim: Option<Index>,
    fetches: Vec<Fetch>,
    install: Option<Install>,
    membership: Option<Membership>,
    done: Vec<Ticket>,
    reads: Vec<(Ticket, Index)>,
    refused: Vec<(Ticket, Refusal)>,
    notes: Vec<Note>,
}

impl Outbox {
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.messages.push((to, message));
    }

    /// Sends the message once all changes so far are durable.
    pub(crate) fn send_when_durable(&mut self, to: NodeId, message: Message) {
        self.then.push((to, message));
    }

    /// Makes all messages so far wait for the disk.
    pub(crate) fn hold_until_durable(&mut self) {
        self.then.append(&mut self.messages);
    }

    /// Takes the messages that wait for the disk.
    pub(crate) fn take_held(&mut self) -> Vec<(NodeId, Message)> {
        std::mem::take(&mut self.then)
    }

    pub(crate) fn note(&mut self, note: Note) {
        self.notes.push(note);
    }

    /// Answers an operator's request that has no log entry.
    pub(crate) fn complete(&mut self, ticket: Ticket) {
        self.done.push(ticket);
    }

    /// Lets these reads be answered once `index` is applied.
    pub(crate) fn release_reads(&mut self, reads: impl IntoIterator<Item = Ticket>, index: Index) {
        self.reads.extend(reads.into_iter().map(|ticket| (ticket, index)));
    }

    pub(crate) fn refuse(&mut self, tickets: impl IntoIterator<Item = Ticket>, refusal: Refusal) {
        self.refused.extend(tickets.into_iter().map(|ticket| (ticket, refusal)));
    }

    pub(crate) fn refused(&self) -> &[(Ticket, Refusal)] {
        &self.refused
    }

    pub(crate) fn fetch(&mut self, fetch: Fetch) {
        self.fetches.push(fetch);
    }

    pub(crate) fn trim(&mut self, to: Index) {
        self.trim = self.trim.max(Some(to));
    }

    pub(crate) fn answer_snapshot(&mut self, install: Install) {
        self.install = Some(install);
    }

    /// Makes the caller connect to new members, and disconnect from former ones.
    pub(crate) fn members_changed(&mut self, membership: Membership) {
        self.membership = Some(membership);
    }

    /// Takes everything but the messages that wait for the disk.
    pub(crate) fn take(&mut self) -> Effects {
        Effects {
            messages: std::mem::take(&mut self.messages),
            trim: self.trim.take(),
            fetches: std::mem::take(&mut self.fetches),
            install: self.install.take(),
            membership: self.membership.take(),
            done: std::mem::take(&mut self.done),
            reads: std::mem::take(&mut self.reads),
            refused: std::mem::take(&mut self.refused),
            notes: std::mem::take(&mut self.notes),
            ..Effects::default()
        }
    }
}
