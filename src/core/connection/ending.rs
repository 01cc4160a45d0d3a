//! Remembers why a connection is to be closed, while its last answers are on their way.

/// A client's `bye` and the node's own decision to close can be pending at the same time.
#[derive(Default)]
pub(super) struct Ending {
    /// The id of the client's `bye`.
    bye: Option<u64>,
    /// The close code and reason to send once all requests are answered.
    close: Option<(u16, String)>,
}

impl Ending {
    pub(super) fn note_bye(&mut self, id: u64) {
        self.bye = Some(id);
    }

    pub(super) fn is_bye(&self, id: u64) -> bool {
        self.bye == Some(id)
    }

    /// The first reason counts.
    pub(super) fn close_later(&mut self, code: u16, reason: String) {
        self.close.get_or_insert((code, reason));
    }

    pub(super) fn is_closing(&self) -> bool {
        self.close.is_some()
    }

    pub(super) fn take_close(&mut self) -> Option<(u16, String)> {
        self.close.take()
    }
}
