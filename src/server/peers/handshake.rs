//! The accepting side of the peers' handshake.

use std::net::SocketAddr;

use actix_ws::{AggregatedMessage, AggregatedMessageStream, Session};
use bytes::Bytes;
use futures_util::StreamExt;
use quorate_actors::peer::handshake::{
    Disk, judge_certificate, judge_disk, judge_founder, judge_hello, judge_restore, nonce,
    proof_holds, prove, refused, stop_if_outlived,
};
use quorate_core::wire::peer::{
    Challenge, Handshake, PeerHello, Prover, Refused, RefusedWhy, decode_handshake,
    encode_handshake,
};

use super::Acceptor;
use crate::accept::PeerCertificate;

impl Acceptor {
    pub(super) async fn shake_hands(
        &self,
        shown: Option<&PeerCertificate>,
        from: Option<SocketAddr>,
        is_empty: bool,
        restored: Option<u64>,
        session: &mut Session,
        stream: &mut AggregatedMessageStream,
    ) -> Result<PeerHello, Refused> {
        let Handshake::Hello(hello) = hear(stream).await? else {
            return Err(refused(
                RefusedWhy::Malformed,
                "the handshake must begin with Hello".into(),
            ));
        };
        let source = self.judge_source(shown, from, Some(&hello.address)).await;
        source.map_err(|why| refused(RefusedWhy::Node, format!("node {}: {why}", hello.from)))?;
        // This check runs only without a secret. It cannot wait for the proof, because a peer of
        // the real cluster would refuse this node's disk before sending one.
        if self.settings.secrets.own().is_none() && !is_empty {
            stop_if_outlived(&self.settings, &self.board, Some(&hello)).await;
        }
        let judged = judge_hello(&self.settings, &hello);
        judged.and_then(|()| judge_restore(&self.settings, hello.from, restored)).inspect_err(
            |refused| {
                // Record a conflict only if the peer suggests a second cluster. An unlisted node
                // does not, and neither does a node without data, which exits.
                let is_listed = self.settings.configured.contains_key(&hello.from);
                if is_listed && !is_empty && hello.cluster == self.settings.cluster {
                    self.board.peers.conflicts.refused(hello.from, refused.why);
                }
            },
        )?;
        if let Some(PeerCertificate(certificate)) = shown {
            judge_certificate(
                &self.settings,
                &self.board,
                certificate,
                (hello.from, &hello.address),
            )
            .map_err(|why| refused(RefusedWhy::Node, format!("node {}: {why}", hello.from)))?;
        }
        let challenge = self.challenge(&hello);
        say(session, &Handshake::Challenge(challenge.clone())).await?;
        let Handshake::Proof(proof) = hear(stream).await? else {
            return Err(refused(RefusedWhy::Malformed, "a proof was expected".into()));
        };
        self.judge_proof(&hello, &challenge, &proof)?;
        self.judge_disk(&hello).await?;
        if is_empty {
            judge_founder(&self.board.membership().1, hello.from)?;
        }
        say(session, &Handshake::Welcome).await?;
        Ok(hello)
    }

    fn challenge(&self, hello: &PeerHello) -> Challenge {
        let settings = &self.settings;
        let election_timeout_ms =
            quorate_actors::runtime::clock::millis(settings.raft.election_timeout);
        let nonce = nonce();
        let added = self.board.added();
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

    pub(super) async fn judge_disk(&self, hello: &PeerHello) -> Result<(), Refused> {
        judge_disk(&self.board, Disk::of(hello)).await
    }
}

async fn say(session: &mut Session, message: &Handshake) -> Result<(), Refused> {
    let sent = session.binary(encode_handshake(message)).await;
    sent.map_err(|closed| refused(RefusedWhy::Malformed, closed.to_string()))
}

async fn hear(stream: &mut AggregatedMessageStream) -> Result<Handshake, Refused> {
    let malformed = |what: String| refused(RefusedWhy::Malformed, what);
    loop {
        match stream.next().await {
            Some(Ok(AggregatedMessage::Binary(bytes))) => {
                return decode_handshake(&bytes).map_err(malformed);
            }
            Some(Ok(AggregatedMessage::Ping(_) | AggregatedMessage::Pong(_))) => {}
            Some(Ok(_)) => return Err(malformed("not a handshake".to_owned())),
            Some(Err(error)) => return Err(malformed(error.to_string())),
            None => return Err(malformed("closed during the handshake".to_owned())),
        }
    }
}
