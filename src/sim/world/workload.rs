//! Schedules the clients' calls.

use super::World;
use super::queue::Event;
use super::quota_workload::JANITOR;

impl World {
    /// Makes a client's next call.
    pub(super) fn call(&mut self, id: u64) {
        if id == JANITOR {
            self.ask_again(id);
            return self.tidy();
        }
        let workload = self.plan.workload.clone();
        let calls = self.history.len() as u64;
        let generation = calls / (workload.calls_per_key * workload.keys).max(1);
        if !self.calm && self.has_heir(id, calls) {
            self.take_over(id);
        }
        self.ask_again(id);
        self.ask_for_others(id, calls);
        let large = self.large_put(id);
        let Some(client) = self.clients.get_mut(&id) else { return };
        if client.done || self.calm {
            return;
        }
        let pause = client.habits.pause(&workload);
        self.queue.push(self.now + 1 + pause, Event::Call { client: id });
        let open = client.open.len() as u64;
        let op = large.unwrap_or_else(|| client.habits.next(&workload, generation));
        let twin = client.open.values().any(|(_, other)| op.is_write() && *other == op);
        if open < workload.outstanding && !twin {
            self.submit(id, op, workload.deadline_ms);
        }
    }
}
