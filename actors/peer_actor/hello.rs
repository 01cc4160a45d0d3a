//! The dialling side of the peer handshake, including the reaction to a refusal.

use std::sync::Arc;

use futures_util::{SinkExt, StreamExt};
use quorate_core::bootstrap::Answer;
use quorate_core::handshake::{Disk, Peer};
use quorate_core::wire::peer::{
    Challenge, Handshake, RAFT_PATH, Refused, RefusedWhy, decode_handshake, encode_handshake,
};
use quorate_protocol::types::StoreId;
use tokio_tungstenite::tungstenite::Message;

use super::dial_address::{Dial, Socket};
use super::dial_errors::{Cause, NoConnection};
use super::handshake::{Refusal, admit, compare_timeouts, hello, judge_challenge};
use crate::node_status::level_exchange::judge_level;
use crate::node_status::metadata_handle::Write;
use crate::runtime::fatal::{exit, fatal};

/// Returns the peer's level. A peer that is too old gets a refusal in place of the hello, so no
/// answer of it can halt this node.
pub(super) async fn require_level(
    dial: &Dial,
    socket: &mut Socket,
    header: Option<&[u8]>,
) -> Result<u64, NoConnection> {
    let refused = match judge_level(dial.settings.id, dial.peer, header) {
        Ok(level) => return Ok(level),
        Err(refused) => refused,
    };
    let failure = NoConnection::unverified(refused.reason.clone());
    drop(socket.send(Message::Binary(encode_handshake(&Handshake::Refused(refused)))).await);
    Err(failure)
}

/// `store` is the number that the peer has sent in its response.
pub(super) async fn shake_hands(
    dial: &mut Dial,
    socket: &mut Socket,
    store: StoreId,
) -> Result<(), NoConnection> {
    let settings = Arc::clone(&dial.settings);
    let hello = hello(&settings, dial.peer, dial.node_status.added());
    let challenge = match exchange(socket, &Handshake::Hello(hello.clone())).await? {
        Handshake::Challenge(challenge) => challenge,
        other => return Err(turned_away(dial, other, store)),
    };
    let proof = judge_challenge(&settings, &hello, &challenge).map_err(NoConnection::unverified)?;
    if dial.path == RAFT_PATH {
        compare_timeouts(&hello, &challenge);
    }
    let Challenge { incarnation, added, .. } = challenge;
    let peer = Peer { disk: Disk { node: dial.peer, incarnation, added }, store };
    dial.node_status.judge(|own| own.judge(peer)).map_err(|it| refuse(dial, it, store))?;
    match exchange(socket, &Handshake::Proof(proof)).await? {
        Handshake::Welcome => {
            admit(&dial.node_status, peer).await.map_err(|it| refuse(dial, it, store))
        }
        other => Err(turned_away(dial, other, store)),
    }
}

fn refuse(dial: &Dial, refused: Refused, store: StoreId) -> NoConnection {
    dial.node_status.peers.conflicts.refused(dial.peer, refused.why, &dial.way.address, store);
    NoConnection::unverified(refused.reason)
}

/// Handles a refusal. This node halts if the peer says that it was removed, or that it had another
/// disk, since its log and votes are then lost. It does not halt while it hears a leader: then it
/// is a member, and the refusing peer is out of date.
fn turned_away(dial: &Dial, answer: Handshake, store: StoreId) -> NoConnection {
    let Handshake::Refused(refused) = answer else {
        return NoConnection::unverified("an unexpected answer during the handshake".to_owned());
    };
    if dial.is_empty()
        && let Some(why) = advice_without_data(dial, &refused)
    {
        return NoConnection { why, answer: Answer::Refused, cause: Cause::Other };
    }
    let refusal = Refusal::of(&refused);
    let conflicts = &dial.node_status.peers.conflicts;
    let address = &dial.way.address;
    match refusal {
        Refusal::ForcedCluster => conflicts.other_cluster(dial.peer, address, store),
        Refusal::OtherStoreAndDisk => {
            conflicts.refuses_disk(dial.peer);
            conflicts.refused(dial.peer, refused.why, address, store);
        }
        Refusal::Plain(RefusedWhy::Incarnation) => conflicts.refuses_disk(dial.peer),
        Refusal::Plain(why) => conflicts.refused(dial.peer, why, address, store),
    }
    // Otherwise the old members could elect a leader once the node that has left them is down.
    if let Some(file) = &dial.settings.fenced_file
        && refusal == Refusal::ForcedCluster
        && !dial.hears_leader()
    {
        let why = format!(
            "{}. This directory may have writes that node {} lacks, so first save them: quorate \
             recover --from {} --out FILE. To use this data after all, remove {}",
            refused.reason,
            dial.peer,
            file.parent().unwrap_or(file).display(),
            file.display()
        );
        dial.node_status.metadata.write(Write::Fenced(why));
        return NoConnection::unverified(refused.reason);
    }
    let code = match refused.why {
        RefusedWhy::Incarnation => Some(exit::WRONG_DATA_DIRECTORY),
        RefusedWhy::Removed => Some(exit::REMOVED),
        RefusedWhy::Version
        | RefusedWhy::Cluster
        | RefusedWhy::Node
        | RefusedWhy::Secret
        | RefusedWhy::Malformed => None,
    };
    if let Some(code) = code
        && dial.stands_alone()
    {
        fatal(code, format_args!("node {} refuses this node: {}", dial.peer, refused.reason))
    }
    NoConnection::unverified(format!("refused: {}", refused.reason))
}

/// The final error message for a node without data, if this refusal ends its first start.
fn advice_without_data(dial: &Dial, Refused { why, reason }: &Refused) -> Option<String> {
    let id = dial.settings.id;
    let peer = dial.peer;
    let (_, members) = dial.node_status.membership();
    let own = members.member(id)?;
    let address = &members.member(peer)?.client;
    // A node that is started by hand would run beside its service, and as another user.
    let join = match std::env::var_os("NOTIFY_SOCKET") {
        Some(_) => {
            format!("set cluster.join = [\"{address}\"] and run `systemctl restart quorate`")
        }
        None => format!("run `quorate node --id {id} --join {address}`"),
    };
    match why {
        RefusedWhy::Cluster | RefusedWhy::Incarnation
            if !dial.settings.web.etcd_name.is_empty() =>
        {
            Some(format!(
                "this node has no data, and its cluster has begun without this directory or with \
                 other members. Run `etcdctl member remove` and `member add`, and start it with \
                 --initial-cluster-state existing. If all members are new, give them the same \
                 --initial-cluster and --initial-cluster-token. The refusal was: {reason}"
            ))
        }
        RefusedWhy::Cluster => Some(format!(
            "{reason}. This node has no data, and does not begin a second cluster. To add it to \
             the cluster of node {peer}: `quorate member add {id} --peer {} --client {}` (or \
             `quorate member replace {id}` if it is a member), then {join}. If all nodes are \
             new, give them the same cluster.name and [[node]] list and start them again",
            own.peer, own.client
        )),
        RefusedWhy::Incarnation => Some(format!(
            "{reason} ({join}; you need not empty this directory first). If a majority of \
             the disks is lost, keep the directory of node {peer} and see `quorate recover --help`"
        )),
        RefusedWhy::Removed
        | RefusedWhy::Version
        | RefusedWhy::Node
        | RefusedWhy::Secret
        | RefusedWhy::Malformed => None,
    }
}

async fn exchange(socket: &mut Socket, message: &Handshake) -> Result<Handshake, NoConnection> {
    socket.send(Message::Binary(encode_handshake(message))).await?;
    let why = loop {
        match socket.next().await.transpose()? {
            Some(Message::Binary(bytes)) => match decode_handshake(&bytes) {
                Ok(answer) => return Ok(answer),
                Err(error) => break error.to_string(),
            },
            Some(Message::Ping(_) | Message::Pong(_)) => {}
            Some(Message::Close(frame)) => {
                let reason = frame.map(|frame| frame.reason.to_string()).unwrap_or_default();
                break format!("closed during the handshake: {reason}");
            }
            Some(_) => break "not a handshake".to_owned(),
            None => break "closed during the handshake".to_owned(),
        }
    };
    Err(NoConnection::silent(why))
}
