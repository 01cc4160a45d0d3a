//! Injects the plan's faults and lifts them again.

use super::clients::Clients;
use super::operator::Operators;
use quorate_core::applied_watermark::DurableIn;
use quorate_core::fs::Fs;
use quorate_core::fs::memory::{Faults, MemoryFs};
use quorate_core::replica::{self, Operation};
use quorate_core::wal::{Keep, Recovered, inspect, scan};
use quorate_protocol::types::{Entry, NodeId};
use quorate_raft::Input;

use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::plan::{Fault, Power, Shape, Target};
use crate::world::cluster::Cluster;
use crate::world::cluster::machine::Armed;
use crate::world::cluster::process::Reply;
use crate::world::queue::{Event, Lift};

/// Injects the fault at this position in the plan.
pub(crate) fn strike(
    cluster: &mut Cluster,
    clients: &mut Clients,
    operators: &mut Operators,
    place: usize,
) {
    let Some(timed) = cluster.plan.faults.get(place).cloned() else { return };
    if cluster.calm {
        return;
    }
    cluster.wellness.disturb();
    let role = role_of(cluster, &timed.fault);
    *cluster.observer.tally.faults.entry((timed.fault.kind(), role)).or_default() += 1;
    cluster.observer.mix(timed.id);
    if let Some(story) = &mut cluster.observer.story {
        let text = format!("!! fault {}: {:?} (a {role})", timed.id, timed.fault);
        story.tell(cluster.now, text);
    }
    let mut chance = Chance::stream(cluster.plan.seed, "fault", timed.id, 0);
    match timed.fault {
        Fault::Crash { .. }
        | Fault::CrashAt { .. }
        | Fault::CrashLoop { .. }
        | Fault::CrashAll { .. }
        | Fault::Pause { .. }
        | Fault::Slow { .. }
        | Fault::LoseCheckpoint { .. }
        | Fault::Checkpoint { .. }
        | Fault::ClockJump { .. }
        | Fault::StepDown { .. }
        | Fault::Transfer { .. } => strike_process(cluster, &timed.fault, &mut chance),
        Fault::Cut { .. }
        | Fault::Partition { .. }
        | Fault::Usurp { .. }
        | Fault::Reset { .. }
        | Fault::Clog { .. }
        | Fault::Storm { .. }
        | Fault::Replay { .. } => strike_network(cluster, &timed.fault),
        Fault::Stall { .. }
        | Fault::SyncError { .. }
        | Fault::WriteError { .. }
        | Fault::Full { .. }
        | Fault::Rot { .. }
        | Fault::Wipe { .. } => strike_disk(cluster, &timed.fault, &mut chance),
        Fault::FlipBit { node, ms } => cluster.flip_bit(cluster.resolve(node), ms, &mut chance),
        Fault::DamageCheckpoint { node, ms } => {
            cluster.damage_checkpoint(cluster.resolve(node), ms);
        }
        Fault::GoWrong { node, ms } => cluster.go_wrong(cluster.resolve(node), ms),
        Fault::Freeze { node, ms } => cluster.freeze(cluster.resolve(node), ms),
        Fault::Members(order) => operators.order(cluster, order, chance),
        Fault::ClientReset { client } => clients.cut_client(cluster, client, None),
        Fault::ClientSilence { client, requests_arrive } => {
            clients.cut_client(cluster, client, Some(requests_arrive));
        }
    }
}

/// The current role of the node that a fault affects.
fn role_of(cluster: &Cluster, fault: &Fault) -> &'static str {
    let target = match fault {
        Fault::Crash { node, .. }
        | Fault::CrashAt { node, .. }
        | Fault::CrashLoop { node, .. }
        | Fault::Pause { node, .. }
        | Fault::Slow { node, .. }
        | Fault::Stall { node, .. }
        | Fault::SyncError { node, .. }
        | Fault::WriteError { node, .. }
        | Fault::Full { node, .. }
        | Fault::Rot { node }
        | Fault::Wipe { node }
        | Fault::LoseCheckpoint { node, .. }
        | Fault::FlipBit { node, .. }
        | Fault::DamageCheckpoint { node, .. }
        | Fault::GoWrong { node, .. }
        | Fault::Freeze { node, .. }
        | Fault::Checkpoint { node }
        | Fault::ClockJump { node, .. }
        | Fault::Transfer { to: node }
        | Fault::StepDown { node } => *node,
        Fault::Cut { from, .. } | Fault::Clog { from, .. } => *from,
        Fault::Reset { a, .. } => *a,
        Fault::Usurp { .. } => Target::Leader,
        Fault::Members(order) => match order.target() {
            Some(node) => node,
            None => return "cluster",
        },
        Fault::Partition { shape: Shape::Isolated(node) | Shape::Bridge(node), .. } => *node,
        Fault::Partition { shape: Shape::Halves(_) | Shape::Chain | Shape::Ring, .. }
        | Fault::CrashAll { .. }
        | Fault::Storm { .. }
        | Fault::Replay { .. } => return "cluster",
        Fault::ClientReset { .. } | Fault::ClientSilence { .. } => return "client",
    };
    let machine = cluster.machine(cluster.resolve(target));
    machine.status().map_or("node that is down", |status| status.role.as_str())
}

fn strike_process(cluster: &mut Cluster, fault: &Fault, chance: &mut Chance) {
    let now = cluster.now;
    match *fault {
        Fault::Crash { node, power, down_ms } => {
            let node = cluster.resolve(node);
            if power != Power::Process || !cluster.stop_in_order(node, chance) {
                cluster.crash(node, power, down_ms * 1_000);
            }
        }
        Fault::CrashAt { node, point, power, down_ms } => {
            let node = cluster.resolve(node);
            cluster.machine_mut(node).armed = Some(Armed { point, power, down_ms });
        }
        Fault::CrashLoop { node, times, every_ms, power } => {
            let node = cluster.resolve(node);
            for time in 0..times {
                let at = now + time * every_ms * 1_000;
                cluster.queue.push(at, Event::Lift(Lift::Crash(node, power)));
            }
        }
        Fault::CrashAll { power, down_ms } => {
            for id in cluster.ids() {
                let down = down_ms * 1_000 + chance.below(200_000);
                cluster.crash(id, power, down);
            }
        }
        Fault::Pause { node, ms } => {
            let node = cluster.resolve(node);
            let machine = cluster.machine_mut(node);
            machine.paused_until = machine.paused_until.max(now + ms * 1_000);
        }
        Fault::Slow { node, factor, ms } => {
            let node = cluster.resolve(node);
            cluster.machine_mut(node).slow = factor.max(1);
            cluster.queue.push(now + ms * 1_000, Event::Lift(Lift::Slow(node)));
        }
        Fault::ClockJump { node, ms } => {
            let node = cluster.resolve(node);
            cluster.machine_mut(node).clock.jump(ms * 1_000);
            cluster.tell_clock(node, ms * 1_000);
        }
        Fault::LoseCheckpoint { node, down_ms } => {
            let node = cluster.resolve(node);
            cluster.lose_checkpoint(node, down_ms * 1_000);
        }
        Fault::Checkpoint { node } => {
            let node = cluster.resolve(node);
            let applied = cluster.machine(node).status().map(|it| it.applied).unwrap_or_default();
            let reply = Reply::Checkpoint(applied);
            cluster.step(node, replica::Input::Operate(Operation::Checkpoint, reply));
        }
        Fault::Transfer { to } => transfer(cluster, to),
        Fault::StepDown { node } => {
            let node = cluster.resolve(node);
            cluster.feed(node, Input::StepDown);
        }
        _ => {}
    }
}

/// Asks the leader to transfer leadership.
fn transfer(cluster: &mut Cluster, to: Target) {
    let to = cluster.resolve(to);
    let Some(id) = cluster.leader() else { return };
    let transfer = Operation::TransferLeadership { to: (to != id).then_some(to) };
    cluster.step(id, replica::Input::Operate(transfer, Reply::Nobody));
}

fn strike_network(cluster: &mut Cluster, fault: &Fault) {
    let now = cluster.now;
    match *fault {
        Fault::Cut { from, to, ms } => {
            let pair = (cluster.resolve(from), cluster.resolve(to));
            cluster.cut(vec![pair], Some(ms));
        }
        Fault::Partition { shape, ms } => {
            let pairs = pairs(cluster, shape);
            cluster.cut(pairs, Some(ms));
        }
        Fault::Usurp { ms } => {
            let leader = cluster.resolve(Target::Leader);
            for other in cluster.ids().into_iter().filter(|other| *other != leader) {
                cluster.break_link(leader, other);
                cluster.break_link(other, leader);
            }
            let pairs = pairs(cluster, Shape::Isolated(Target::Node(leader.0)));
            cluster.cut(pairs, Some(ms));
        }
        Fault::Reset { a, b } => {
            let a = cluster.resolve(a);
            let b = cluster.resolve(b);
            cluster.break_link(a, b);
            cluster.break_link(b, a);
        }
        Fault::Clog { from, to, ms } => {
            let from = cluster.resolve(from);
            let to = cluster.resolve(to);
            if let Some(link) = cluster.network.link(from, to) {
                link.clogs += 1;
                cluster.queue.push(now + ms * 1_000, Event::Lift(Lift::Clog(from, to)));
            }
        }
        Fault::Storm { loss_percent, duplicate_percent, ms } => {
            cluster.network.storm.0 += loss_percent;
            cluster.network.storm.1 += duplicate_percent;
            let lift = Lift::Storm(loss_percent, duplicate_percent);
            cluster.queue.push(now + ms * 1_000, Event::Lift(lift));
        }
        Fault::Replay { messages } => cluster.replay(messages),
        _ => {}
    }
}

/// The directions that a partition cuts.
fn pairs(cluster: &Cluster, shape: Shape) -> Vec<(NodeId, NodeId)> {
    let nodes = cluster.plan.machines();
    let middle = match shape {
        Shape::Isolated(target) | Shape::Bridge(target) => Some(cluster.resolve(target)),
        Shape::Halves(_) | Shape::Chain | Shape::Ring => None,
    };
    let reaches = |a: NodeId, b: NodeId| match shape {
        Shape::Isolated(_) => Some(a) != middle && Some(b) != middle,
        Shape::Halves(bits) => (bits >> (a.0 - 1)) & 1 == (bits >> (b.0 - 1)) & 1,
        Shape::Bridge(_) => Some(a) == middle || Some(b) == middle || a.0 % 2 == b.0 % 2,
        Shape::Chain => a.0.abs_diff(b.0) == 1,
        Shape::Ring => a.0.abs_diff(b.0) == 1 || a.0.abs_diff(b.0) == nodes - 1,
    };
    let ids = cluster.ids();
    let all = ids.iter().flat_map(|a| ids.iter().map(|b| (*a, *b)));
    all.filter(|(a, b)| a != b && !reaches(*a, *b)).collect()
}

fn strike_disk(cluster: &mut Cluster, fault: &Fault, chance: &mut Chance) {
    let now = cluster.now;
    let knobs = cluster.plan.knobs.clone();
    match *fault {
        Fault::Stall { node, ms } => {
            let node = cluster.resolve(node);
            let until = now + ms * 1_000;
            if chance.percent(25) {
                cluster.machine_mut(node).directory_lost_until = until;
                cluster.observer.sometimes(Sometimes::DirectoryLost);
            } else {
                cluster.machine_mut(node).stalled_until = until;
            }
        }
        Fault::SyncError { node, down_ms, power } => {
            let node = cluster.resolve(node);
            let machine = cluster.machine_mut(node);
            machine.down_us = down_ms * 1_000;
            machine.power_goes = power.then_some(Power::Synced);
            machine.set_disk_faults(&knobs, Faults { sync_error_in: 1, ..Faults::default() });
        }
        Fault::WriteError { node, down_ms } => {
            let node = cluster.resolve(node);
            let machine = cluster.machine_mut(node);
            machine.down_us = down_ms * 1_000;
            let write_error_in = chance.between(1, 3);
            machine.set_disk_faults(&knobs, Faults { write_error_in, ..Faults::default() });
        }
        Fault::Full { node, bytes, ms } => {
            let node = cluster.resolve(node);
            let machine = cluster.machine_mut(node);
            machine.full = true;
            let space_left = Some(bytes);
            machine.set_disk_faults(&knobs, Faults { space_left, ..Faults::default() });
            cluster.queue.push(now + ms * 1_000, Event::Lift(Lift::Full(node)));
        }
        Fault::Rot { node } => {
            let node = cluster.resolve(node);
            if cluster.may_lose(node) {
                rot(cluster, node, chance);
            }
        }
        Fault::Wipe { node } => {
            let node = cluster.resolve(node);
            if cluster.may_lose(node) {
                cluster.lose_for_good(node);
            }
        }
        _ => {}
    }
}

/// Damages a node's log. One flipped bit must cost nothing, whether the node runs or not. Of wider
/// damage, and of a lost end, the next start must detect all that the checkpoint does not cover. A
/// running node must get rid of it.
fn rot(cluster: &mut Cluster, id: NodeId, chance: &mut Chance) {
    if !cluster.machine(id).is_up() {
        return cluster.lose_for_good(id);
    }
    if chance.percent(15) {
        return flip_bit_of_log(&cluster.machine(id).fs, chance);
    }
    if chance.percent(25)
        && let Some(hole) = Hole::draw(&cluster.machine(id).fs, chance)
    {
        hole.tear(&cluster.machine(id).fs);
        return cluster.note_hole_in_log(id);
    }
    cluster.crash(id, Power::Synced, 50_000);
    if shorten_log(cluster, id) {
        return;
    }
    match try_holes(cluster, id, chance).filter(|_| chance.percent(50)) {
        Some(hole) => {
            hole.tear(&cluster.machine(id).fs);
            cluster.machine_mut(id).rotten = true;
        }
        None => flip_bit_of_log(&cluster.machine(id).fs, chance),
    }
}

/// A file of a log, and an offset before its last byte that is not zero.
fn place_in_log(fs: &MemoryFs, chance: &mut Chance) -> Option<(String, usize)> {
    let names = fs.list("log").unwrap_or_default();
    let mut draw = |below: usize| usize::try_from(chance.below(below.max(1) as u64)).unwrap_or(0);
    let path = format!("log/{}", names.get(draw(names.len()))?);
    let used = fs.contents(&path)?.iter().rposition(|byte| *byte != 0)?;
    // In a short segment, the header would get nearly all of the damage.
    let from = if used > SEGMENT_HEADER && draw(4) > 0 { SEGMENT_HEADER } else { 0 };
    Some((path, from + draw(used - from)))
}

fn flip_bit_of_log(fs: &MemoryFs, chance: &mut Chance) {
    if let Some((path, offset)) = place_in_log(fs, chance) {
        fs.flip(&path, offset, 1 << chance.below(8));
    }
}

/// Bytes of a log that are damaged beyond correction.
struct Hole {
    path: String,
    bytes: std::ops::Range<usize>,
}

impl Hole {
    /// Avoids the last batch: it may lack its durability mark, so damage looks like a torn tail.
    fn draw(fs: &MemoryFs, chance: &mut Chance) -> Option<Self> {
        let (path, offset) = place_in_log(fs, chance)?;
        let last_batch = unmarked_records(&fs.contents(&path)?).start;
        let from = offset % last_batch;
        let to = last_batch.min(from + chance.pick(&[1, 40, 300]));
        Some(Self { path, bytes: from..to })
    }

    fn tear(&self, fs: &MemoryFs) {
        for offset in self.bytes.clone() {
            fs.flip(&self.path, offset, 0x5a);
        }
    }
}

/// Whether `found` has the same term, vote and entries as `whole`. It may begin earlier: without the
/// file `first`, a start also reads the segments that a trim had not removed yet.
fn has_all(found: &Recovered, whole: &Recovered) -> bool {
    let Some(earlier) = found.entries.strip_suffix(&whole.entries[..]) else { return false };
    let base = earlier.last().map_or(found.base, Entry::position);
    (found.hard_state, base) == (whole.hard_state, whole.base)
}

/// I17: reads copies of a stopped node's log that have a hole each. Those that are accepted must give
/// the same term, vote and entries after the checkpoint as the log itself. Returns a refused hole.
fn try_holes(cluster: &mut Cluster, id: NodeId, chance: &mut Chance) -> Option<Hole> {
    let machine = cluster.machine(id);
    let options = machine.log_options(&cluster.plan.knobs);
    let covered = machine.checkpoint.as_ref().map(|it| it.position().index).unwrap_or_default();
    let read = |fs: &MemoryFs| Some(scan(fs, &options, Keep::after(covered)).ok()?.recovered);
    let disk = machine.fs.copy();
    let whole = read(&disk)?;
    let mut refused = None;
    for _ in 0..16 {
        let Some(hole) = Hole::draw(&disk, chance) else { continue };
        let copy = disk.copy();
        hole.tear(&copy);
        match read(&copy) {
            None => refused = Some(hole),
            Some(found) if has_all(&found, &whole) => {}
            Some(_) => {
                let Hole { path, bytes } = hole;
                let what = format!("node {id} would lose synced data to {bytes:?} of {path}");
                cluster.observer.violated("I17", what);
                return None;
            }
        }
    }
    refused
}

/// Now and then cuts the newest segment before an entry that the file `applied` names. No file shows
/// the loss of later entries. Returns whether it did.
fn shorten_log(cluster: &mut Cluster, id: NodeId) -> bool {
    let mut chance = Chance::stream(cluster.plan.seed, "shorten", id.0, cluster.now);
    let options = cluster.machine(id).log_options(&cluster.plan.knobs);
    let machine = cluster.machine_mut(id);
    let names = machine.fs.list("log").unwrap_or_default();
    let newest = names.iter().rfind(|name| name.ends_with(".wal"));
    // Another power failure could take the record back.
    let applied = machine.watermark_file.found().filter(|_| machine.power_goes.is_none());
    let Some((name, applied)) = newest.zip(applied).filter(|_| chance.percent(60)) else {
        return false;
    };
    let path = format!("log/{name}");
    let used = unmarked_records(&machine.fs.contents(&path).unwrap_or_default()).end;
    let length = usize::try_from(chance.below(used as u64)).unwrap_or(0);
    let trial = machine.fs.copy();
    trial.cut(&path, length);
    let is_lost = inspect(&trial, &options).is_ok_and(|log| log.last().index < applied.entry.index);
    if is_lost && applied.source == DurableIn::Log {
        machine.fs.cut(&path, length);
        machine.rotten = true;
    }
    machine.rotten
}

/// A fault is over.
pub(crate) fn lift(cluster: &mut Cluster, lift: Lift) {
    if cluster.calm {
        return;
    }
    match lift {
        Lift::Cuts(pairs) => {
            for (from, to) in pairs {
                if let Some(link) = cluster.network.link(from, to) {
                    link.cuts = link.cuts.saturating_sub(1);
                }
                cluster.release_link(from, to);
            }
        }
        Lift::Clog(from, to) => {
            if let Some(link) = cluster.network.link(from, to) {
                link.clogs = link.clogs.saturating_sub(1);
            }
            cluster.release_link(from, to);
        }
        Lift::Storm(loss, double) => {
            let storm = &mut cluster.network.storm;
            *storm = (storm.0.saturating_sub(loss), storm.1.saturating_sub(double));
        }
        Lift::Slow(node) => cluster.machine_mut(node).slow = 1,
        Lift::Stop(node, steps_down) => cluster.refuse_requests(node, steps_down),
        Lift::Full(node) => cluster.free_disk(node),
        Lift::Crash(node, power) => cluster.crash(node, power, 1_000),
    }
}

/// The size of a segment's header.
const SEGMENT_HEADER: usize = 4_096;

/// The offsets of a segment's last records, which no later record marks as synced. A reused segment
/// has old bytes after them, so only the chain of checksums shows where they are
/// (see [`quorate_core::wal`] for the format).
fn unmarked_records(segment: &[u8]) -> std::ops::Range<usize> {
    const RECORD_HEADER: usize = 32;
    let word = |at: usize| Some(u64::from_le_bytes(*segment.get(at..)?.first_chunk()?));
    let low_half = |at: usize| (word(at).unwrap_or(0) & 0xffff_ffff) as usize;
    let mut unmarked = SEGMENT_HEADER..SEGMENT_HEADER;
    let mut checksum = word(SEGMENT_HEADER - 8);
    while checksum.is_some() && word(unmarked.end + 8) == checksum {
        let record = unmarked.end;
        checksum = word(record + 24);
        unmarked.start = unmarked.start.max(low_half(record + 16));
        unmarked.end += RECORD_HEADER + low_half(record).next_multiple_of(8);
    }
    unmarked
}
