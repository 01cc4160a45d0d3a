//! Answers members that still have etcd's files: see `src/etcd/takeover/`.

use actix_web::{HttpRequest, HttpResponse, web};
use quorate_actors::node_status::first_start;
use quorate_actors::peer_actor::handshake::stop_if_fenced;
use quorate_protocol::types::Index;
use serde_json::json;

use super::Acceptor;

/// Only a member sends one of these (`etcd:server/etcdserver/api/rafthttp/stream.go`).
const MEMBERS_HEADERS: [&str; 2] = ["x-quorate-takeover", "x-raft-to"];

pub(crate) async fn stage(request: HttpRequest, acceptor: web::Data<Acceptor>) -> HttpResponse {
    if !admit(&request, &acceptor).await {
        return HttpResponse::Forbidden().finish();
    }
    let Acceptor { settings, node_status, .. } = &**acceptor;
    let (_, mut bootstrap_members) = node_status.membership();
    bootstrap_members.members.retain(|it| it.added == Index(0) && !node_status.has_met(it));
    let awaited: Vec<_> = bootstrap_members.members.iter().map(|it| &it.peer).collect();
    HttpResponse::Ok().json(json!({"running": {
        "name": settings.cluster, "cluster": settings.cluster_id,
        "former": settings.former_cluster, "awaited": awaited,
    }}))
}

/// A running etcd dials this node.
pub(crate) async fn of_etcd(request: HttpRequest, acceptor: web::Data<Acceptor>) -> HttpResponse {
    admit(&request, &acceptor).await;
    HttpResponse::NotFound().finish()
}

async fn admit(request: &HttpRequest, acceptor: &Acceptor) -> bool {
    let Acceptor { settings, node_status, .. } = acceptor;
    // These requests prove no secret.
    if settings.secrets.own().is_some() {
        return false;
    }
    // As in a handshake, a certificate that names any member's host will do.
    let known = Some(&settings.peer_advertise);
    if acceptor.judge_source(request.conn_data(), request.peer_addr(), known).await.is_err() {
        return false;
    }
    let has = |name: &str| request.headers().contains_key(name);
    let has_data = MEMBERS_HEADERS.into_iter().any(has) && !has(first_start::HEADER);
    if has_data {
        stop_if_fenced(settings, node_status, None).await;
    }
    true
}
