//! A calling client's further connections: the other addresses of a race, and probes.

use bytes::Bytes;
use quorate_core::client::{Dial, Session};
use quorate_core::types::Moment;

use super::World;

/// The connections that a client has beside its main one.
#[derive(Default)]
pub(super) struct Races {
    /// The attempts that compete with the main connection while that is being opened.
    rivals: Vec<u64>,
    /// The probe's attempts, the preferred one first. Later only the winner.
    probe: Vec<u64>,
}

impl World {
    fn races(&mut self, id: u64) -> &mut Races {
        &mut self.ends.get_mut(&id).expect("a registered client").races
    }

    fn dial_others(&mut self, id: u64, dial: &Dial) -> Vec<u64> {
        dial.others.iter().map(|(address, delay)| self.dial_after(id, address, *delay)).collect()
    }

    pub(super) fn race(&mut self, id: u64, dial: &Dial) {
        self.connect(id, &dial.address);
        self.races(id).rivals = self.dial_others(id, dial);
    }

    pub(super) fn end_race(&mut self, id: u64) {
        for conn in std::mem::take(&mut self.races(id).rivals) {
            self.closed(conn);
        }
    }

    pub(super) fn begin_probe(&mut self, id: u64, dial: &Dial) {
        let mut attempts = vec![self.dial_after(id, &dial.address, std::time::Duration::ZERO)];
        attempts.extend(self.dial_others(id, dial));
        self.races(id).probe = attempts;
    }

    pub(super) fn send_probe(&mut self, id: u64, frame: Bytes) {
        if let Some(&conn) = self.races(id).probe.first() {
            self.send_on(conn, frame);
        }
    }

    pub(super) fn end_probe(&mut self, id: u64) {
        for conn in std::mem::take(&mut self.races(id).probe) {
            self.closed(conn);
        }
    }

    /// Makes a connection that has just opened the winner of its race.
    pub(super) fn win(&mut self, conn: u64) {
        let Some(known) = self.conns.get(&conn) else { return };
        let id = known.client;
        let address = format!("n{}", known.node);
        let races = self.races(id);
        if races.probe.contains(&conn) {
            races.probe.retain(|other| *other != conn);
            self.end_probe(id);
            self.races(id).probe = vec![conn];
            self.report_probe(conn, |session, now| session.probe_connected(now, &address));
        } else if races.rivals.contains(&conn) {
            races.rivals.retain(|other| *other != conn);
            self.hang_up(id);
            self.ends.entry(id).and_modify(|end| end.conn = Some(conn));
        }
    }

    /// Reports an event to the client's session, if `conn` is its probe.
    pub(super) fn report_probe(&mut self, conn: u64, event: impl FnOnce(&mut Session, Moment)) {
        let Some(id) = self.conns.get(&conn).map(|known| known.client) else { return };
        if self.races(id).probe.first() == Some(&conn)
            && let Some(client) = self.clients.get_mut(&id)
        {
            event(&mut client.session, Moment(self.now));
            self.pump(id);
        }
    }
}
