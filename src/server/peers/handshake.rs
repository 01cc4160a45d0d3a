//! The accepting side of the peers' handshake.

use actix_web::http::header::HeaderValue;
use bytes::Bytes;
use quorate_actors::node_status::level_exchange::judge_level;
use quorate_actors::peer_actor::handshake::{
    admit, judge_certificate, judge_hello, judge_restore, nonce, proof_holds, prove, refused,
    stop_if_fenced, with_other_disk,
};
use quorate_actors::runtime::sockets::websocket::{Ended, WebSocket};
use quorate_core::handshake::{Disk, Peer, judge_bootstrap_member};
use quorate_core::wire::peer::{
    Challenge, Handshake, PeerHello, Prover, Refused, RefusedWhy, decode_handshake,
    encode_handshake,
};

use super::{Acceptor, Upgrade};
use crate::accept::PeerCertificate;

impl Acceptor {
    /// Returns the peer's hello and its level.
    pub(super) async fn shake_hands(
        &self,
        upgrade: &Upgrade,
        socket: &mut WebSocket,
    ) -> Result<(PeerHello, u64), Refused> {
        let Handshake::Hello(hello) = hear(socket).await? else {
            return Err(refused(
                RefusedWhy::Malformed,
                "the handshake must begin with Hello".into(),
            ));
        };
        let shown = upgrade.shown.as_ref();
        let source =
            self.judge_source(shown, upgrade.address.parse().ok(), Some(&hello.address)).await;
        source.map_err(|why| refused(RefusedWhy::Node, format!("node {}: {why}", hello.from)))?;
        // This comes before any check that could halt this node or record a conflict.
        let header = upgrade.level.as_ref().map(HeaderValue::as_bytes);
        let level = judge_level(self.settings.id, hello.from, header)?;
        // This check runs only without a secret. It cannot wait for the proof, because a peer of
        // the real cluster would refuse this node's disk before sending one.
        if self.settings.secrets.own().is_none() && !upgrade.is_empty {
            stop_if_fenced(&self.settings, &self.node_status, Some(&hello)).await;
        }
        let peer = Peer { disk: Disk::of(&hello), store: upgrade.store };
        judge_hello(&self.settings, &hello)
            .and_then(|()| judge_restore(&self.settings, hello.from, upgrade.restored))
            .and_then(|()| self.judge_store(peer))
            .inspect_err(|refused| self.note_conflict(&hello, upgrade, refused.why))?;
        if let Some(PeerCertificate(certificate)) = shown {
            judge_certificate(
                &self.settings,
                &self.node_status,
                certificate,
                (hello.from, &hello.address),
            )
            .map_err(|why| refused(RefusedWhy::Node, format!("node {}: {why}", hello.from)))?;
        }
        let challenge = self.challenge(&hello);
        say(socket, &Handshake::Challenge(challenge.clone())).await?;
        let Handshake::Proof(proof) = hear(socket).await? else {
            return Err(refused(RefusedWhy::Malformed, "a proof was expected".into()));
        };
        self.judge_proof(&hello, &challenge, &proof)?;
        admit(&self.node_status, peer).await?;
        if upgrade.is_empty {
            judge_bootstrap_member(&self.node_status.membership().1, hello.from)?;
        }
        say(socket, &Handshake::Welcome).await?;
        Ok((hello, level))
    }

    fn judge_store(&self, peer: Peer) -> Result<(), Refused> {
        let Err(refusal) = self.node_status.judge(|own| own.judge_store(peer)) else {
            return Ok(());
        };
        let disk = self.node_status.judge(|own| own.judge_disk(peer.disk));
        if disk.is_err_and(|it| it.why == RefusedWhy::Incarnation) {
            return Err(with_other_disk(refusal));
        }
        Err(refusal)
    }

    /// Records a refusal if it suggests a second cluster. A node without data does not, because it
    /// exits. Nor does one with an unlisted id or another cluster's name, except with etcd's flags:
    /// a restore then changes both.
    fn note_conflict(&self, hello: &PeerHello, upgrade: &Upgrade, why: RefusedWhy) {
        let Self { settings, node_status, .. } = self;
        let is_listed = settings.configured.contains_key(&hello.from)
            || node_status.raft().membership.member(hello.from).is_some();
        let is_ours = hello.cluster == settings.cluster
            && (is_listed || hello.cluster_id == settings.cluster_id);
        let may_be_ours = !settings.web.etcd_name.is_empty() && settings.secrets.own().is_none();
        if upgrade.is_empty || !(is_ours || may_be_ours) {
            return;
        }
        // A member that was forced out exits, unless its old cluster still has a leader.
        let is_forced_out = Some(hello.cluster_id) == settings.former_cluster;
        let why = if is_forced_out { RefusedWhy::Cluster } else { why };
        let note = |why| {
            node_status.peers.conflicts.refused(hello.from, why, &hello.address, upgrade.store);
        };
        note(why);
        // The disks show which of two stores from one list came first.
        if hello.cluster_id == settings.cluster_id
            && why == RefusedWhy::Cluster
            && let Err(disk) = node_status.judge(|own| own.judge_disk(Disk::of(hello)))
        {
            note(disk.why);
        }
    }

    fn challenge(&self, hello: &PeerHello) -> Challenge {
        let settings = &self.settings;
        let election_timeout_ms =
            quorate_actors::runtime::clock::millis(settings.raft.election_timeout);
        let nonce = nonce();
        let added = self.node_status.added();
        let incarnation = settings.incarnation;
        let proof = Bytes::new();
        let mut challenge = Challenge { incarnation, added, election_timeout_ms, nonce, proof };
        challenge.proof =
            prove(settings.secrets.own().as_deref(), Prover::Acceptor, hello, &challenge);
        challenge
    }

    fn judge_proof(
        &self,
        hello: &PeerHello,
        challenge: &Challenge,
        proof: &[u8],
    ) -> Result<(), Refused> {
        let expected =
            prove(self.settings.secrets.own().as_deref(), Prover::Dialler, hello, challenge);
        if proof_holds(&expected, proof) {
            return Ok(());
        }
        let text = format!(
            "node {} could not prove that it knows the shared secret: cluster.secret_file must be \
             the same everywhere",
            hello.from
        );
        Err(refused(RefusedWhy::Secret, text))
    }
}

async fn say(socket: &WebSocket, message: &Handshake) -> Result<(), Refused> {
    let sent = socket.sender.binary(&encode_handshake(message)).await;
    sent.map_err(|closed| refused(RefusedWhy::Malformed, closed.to_string()))
}

async fn hear(socket: &mut WebSocket) -> Result<Handshake, Refused> {
    let heard = match socket.next_binary().await {
        Ok(bytes) => decode_handshake(&bytes).map_err(|error| error.to_string()),
        Err(Ended::Refused(_, why)) => Err(why),
        Err(Ended::Gone | Ended::Closed(_)) => Err("closed during the handshake".to_owned()),
    };
    heard.map_err(|why| refused(RefusedWhy::Malformed, why))
}
