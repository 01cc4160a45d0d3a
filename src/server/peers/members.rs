//! Lists the members for a node that joins the way an etcd member does: it knows only the peer
//! addresses, and finds its id by looking for its own address.

use actix_web::{HttpRequest, HttpResponse, web};
use serde_json::json;

use super::Acceptor;

pub(crate) async fn list(request: HttpRequest, acceptor: web::Data<Acceptor>) -> HttpResponse {
    let Acceptor { settings, node_status, .. } = &**acceptor;
    let refuse = |mut response: actix_web::HttpResponseBuilder, message: &str| {
        response.json(json!({"code": "permission_denied", "message": message}))
    };
    let from = request.peer_addr();
    if let Err(why) = acceptor.judge_source(request.conn_data(), from, None).await {
        acceptor.complain(&from.map(|it| it.to_string()).unwrap_or_default(), &why);
        return refuse(HttpResponse::Forbidden(), &why);
    }
    if settings.secrets.own().is_some() || !settings.web.etcd {
        return refuse(
            HttpResponse::Forbidden(),
            "this cluster is joined with `quorate node --join ADDRESS`, not with etcd's flags",
        );
    }
    if let Some(why) = node_status.first_start.why_waiting() {
        return refuse(HttpResponse::ServiceUnavailable(), &why);
    }
    HttpResponse::Ok().json(json!({
        "cluster": node_status.cluster(), "cluster_id": node_status.cluster_id(), "members": node_status.members(),
    }))
}
