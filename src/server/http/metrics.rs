//! `/metrics`: the actors' metrics, and those that only the server knows.

use std::rc::Rc;
use std::sync::atomic::AtomicU64;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpRequest, HttpResponse, web};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use quorate_actors::budget::Kind;
use quorate_actors::gateway::Gateway;
use quorate_actors::monitoring::metrics::Format;
use quorate_actors::node_status::NodeStatus;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{ErrorCode, Failure, Op, Role, Status};

use super::body::nothing;
use super::{Head, Web, metrics_formats, queue_metrics, respond};
use crate::accept::Connections;
use crate::etcd::Api;

pub(super) async fn serve(
    request: HttpRequest,
    web: web::Data<Web>,
    api: web::Data<Rc<Api>>,
    body: web::Payload,
    is_open: bool,
) -> HttpResponse {
    let answer = async {
        if let Some(meter) = web.gateway.client_stats.meter(request.peer_addr()) {
            meter.scrapes();
        }
        nothing(&request, body).await?;
        if !web.gateway.settings.metrics {
            return Err(Failure::new(ErrorCode::NotFound, "metrics.enabled is false"));
        }
        let without_store = web.status_without_store(&Head::of(&request));
        let mut rights = None;
        if !is_open && without_store.is_none() {
            let scraper = web.scraper(&Head::of(&request)).await?;
            scraper.may(&Op::Status).await?;
            rights = Some(scraper.caller()?.rights()?.clone());
        }
        let may_name = |queue: &str| {
            rights.as_ref().is_some_and(|it| it.meets(&Need::Queue(Role::Reader, queue.into())))
        };
        let status = without_store.unwrap_or_else(|| web.gateway.figures());
        let format = metrics_formats::negotiated(&request);
        let text =
            text(&web.gateway, &web.node_status, &status, &web.connections, &api, format, may_name);
        Ok(HttpResponse::Ok().insert_header((CONTENT_TYPE, format.content_type())).body(text))
    };
    respond(answer.await)
}

/// All metrics. `may_name` says whether the reader may learn a queue's name.
pub(crate) fn text(
    gateway: &Gateway,
    node_status: &NodeStatus,
    status: &Status,
    connections: &Connections,
    api: &Api,
    format: Format,
    may_name: impl Fn(&str) -> bool,
) -> String {
    let Gateway { metrics, state, settings, .. } = gateway;
    let mut registry = Registry::default();
    register_limits(&mut registry, gateway, connections);
    gateway.with_queues(|queues| queue_metrics::register(&mut registry, queues, may_name));
    if let Some(verifier) = &settings.jwt {
        verifier.register_metrics(&mut registry);
    }
    if settings.web.etcd {
        api.register_series(&mut registry, status);
    }
    metrics.text(status, node_status, state, (settings.process)(), registry, format)
}

fn register_limits(registry: &mut Registry, gateway: &Gateway, connections: &Connections) {
    let Gateway { metrics, settings, .. } = gateway;
    // The limit on watches also applies to the streams of etcd's API.
    let watches =
        (metrics.watches.get() as f64).max(gateway.slots.shares(Kind::Stream).total() as f64);
    let used = Family::<[(&str, &str); 1], Gauge<f64, AtomicU64>>::default();
    for (limit, ratio) in [
        ("limits.connections", connections.used()),
        ("limits.watches", watches / settings.queues.watches.watches as f64),
    ] {
        used.get_or_create(&[("limit", limit)]).set(ratio);
    }
    registry.register("quorate_limit_used_ratio", "The share of a limit that is in use", used);
}
