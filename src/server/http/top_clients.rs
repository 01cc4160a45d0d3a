//! `/v1/top`: who uses the cluster, and the closing of a client's connection.

use std::net::SocketAddr;

use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_actors::monitoring::client_stats::{Order, Question};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Failure;
use serde_json::json;

use super::body::no_body;
use super::params::{Params, bad_request};
use super::report::short_report;
use super::{Answer, Head, READ, Web, at, respond};

/// The longest text to find, which is sent to every node.
const FIND_BYTES: usize = 256;

/// The routes. They answer above the connection limit, which is when an operator needs them.
pub(crate) fn routes() -> [Resource; 2] {
    [at("/v1/top", READ).get(top), at("/v1/top/close", "POST, OPTIONS").post(close)]
}

async fn top(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    respond(report(&request, &web, body).await)
}

async fn report(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let params = Params::of(request.head(), &["sort", "find"])?;
    let find = params.text("find").unwrap_or_default();
    if find.len() > FIND_BYTES {
        return Err(bad_request(format!("`find` may have at most {FIND_BYTES} bytes")));
    }
    let order = params.text("sort").map_or(Ok(Order::Share), |name| order(&name))?;
    no_body(body.into_inner()).await?;
    let client = web.client(&Head::of(request)).await?;
    client.count_at_least("top");
    let scope = client.scope().await?;
    short_report(&client, &web.collector.top(Question { scope, order, find }).await?)
}

fn order(name: &str) -> Result<Order, Failure> {
    let found = Order::ALL.into_iter().find(|order| order.name() == name);
    found.ok_or_else(|| {
        let names = Order::ALL.map(Order::name).join(", ");
        bad_request(format!("`sort` must be one of {names}, not {name:?}"))
    })
}

async fn close(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    respond(close_connection(&request, &web, body).await)
}

async fn close_connection(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let named = Params::of(request.head(), &["client"])?.text("client");
    let (node, address) = named.as_deref().and_then(connection).ok_or_else(|| {
        bad_request("name an open connection as `top` lists it, such as n2/10.0.0.7:41234")
    })?;
    no_body(body.into_inner()).await?;
    let client = web.client(&Head::of(request)).await?;
    let name = format!("n{node}/{address}");
    let what = format!("top --close {name}");
    let scope = client.scope_for_closing(&what).await?;
    let closed = web.collector.close(node, &address.to_string(), scope).await;
    client.audit(&what, closed.as_ref().copied());
    closed.map(|()| HttpResponse::Ok().json(json!({"closed": name})))
}

fn connection(name: &str) -> Option<(NodeId, SocketAddr)> {
    let (node, address) = name.strip_prefix('n')?.split_once('/')?;
    Some((NodeId(node.parse().ok()?), address.parse().ok()?))
}
