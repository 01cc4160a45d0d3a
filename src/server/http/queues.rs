//! Work queues over HTTP. Each request is one operation of the protocol, except that a take may wait.

use std::time::Duration;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpRequest, HttpResponse, Resource, web};
use bytes::Bytes;
use quorate_actors::gateway::answer::Body;
use quorate_actors::gateway::{Client, WriteId, unexpected};
use quorate_protocol::wire::client::{
    ErrorCode, Failure, Get, ItemState, Op, OpResult, QueueAction, QueueItems, QueueKey, QueueOp,
    QueuePart, Queues, Retries, Success,
};
use quorate_state::kv::{ReadOp, WriteOp};
use serde_json::json;
use tokio::time::Instant;

use super::body::no_body;
use super::idempotency::write_id;
use super::params::{Params, acked, bad_request, idempotency, key_of};
use super::send_in_pieces::in_pieces;
use super::writes::{as_write, encoded};
use super::{Answer, Head, READ, Web, at, queue_bodies, respond};
use crate::accept::hangup::hangup;

/// A claim's time to live if the request names none, as in the clients.
const USUAL_TTL_MS: u64 = 10_000;
/// The longest wait of a take. Proxies end a request that is silent for much longer.
const LONGEST_WAIT_MS: u64 = 60_000;

/// The values of `op` in a POST, with their names in the metrics and their parameters.
const WRITES: [(&str, &str, &[&str]); 7] = [
    ("put", "queue_put", &["op", "delay_ms"]),
    ("take", "queue_take", &["op", "wait_ms", "ttl_ms", "retry_delay_ms", "max_attempts", "dead"]),
    ("acknowledge", "queue_acknowledge", &["op", "number", "fence"]),
    (
        "give_back",
        "queue_give_back",
        &["op", "number", "fence", "error", "untried", "retry_delay_ms", "max_attempts", "dead"],
    ),
    ("extend", "lease_keep_alive", &["op", "number", "fence"]),
    ("retry", "queue_retry", &["op", "number", "to"]),
    ("remove", "queue_remove", &["op", "number", "force"]),
];

pub(super) fn routes() -> [Resource; 2] {
    let one = at("/v1/queues/{name:.*}", "GET, HEAD, POST, OPTIONS");
    [at("/v1/queues", READ).get(list), one.get(get).post(post)]
}

async fn list(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        no_body(body.into_inner()).await?;
        let params = Params::of(request.head(), &["prefix", "after"])?;
        let prefix = params.utf8("prefix")?.unwrap_or_default();
        let page = Queues::Page { prefix, after: params.utf8("after")? };
        let Success::Queues { revision, queues, more, .. } =
            client.read(ReadOp::Queues(page)).await?
        else {
            return Err(unexpected());
        };
        Ok(send(&client, queue_bodies::queues(queues, revision, more)))
    };
    respond(web.gateway.metrics.measure("queues", answer).await)
}

async fn get(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let lists_items = Params::has(request.head(), "op", "items");
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        no_body(body.into_inner()).await?;
        if lists_items {
            return items(&request, &web, &client).await;
        }
        if Params::of(request.head(), &["op"])?.text("op").is_some() {
            return Err(bad_request("GET takes only ?op=items: the others need POST"));
        }
        let own = ReadOp::Queues(Queues::Named(name_of(&request)?));
        let Success::Queues { queues, .. } = client.read(own).await? else {
            return Err(unexpected());
        };
        Ok(send(&client, queue_bodies::counts(queues.first().ok_or_else(unexpected)?)))
    };
    let operation = if lists_items { "queue_items" } else { "queues" };
    respond(web.gateway.metrics.measure(operation, answer).await)
}

async fn items(request: &HttpRequest, web: &Web, client: &Client) -> Answer {
    let params = Params::of(request.head(), &["op", "state", "after", "limit", "values"])?;
    let state = match params.text("state").as_deref() {
        None => None,
        Some(name @ ("ready" | "taken" | "delayed")) => ItemState::parse(name),
        Some(_) => return Err(bad_request("`state` must be ready, taken or delayed")),
    };
    let asked = QueueItems {
        queue: name_of(request)?,
        state,
        after: params.number("after")?.unwrap_or(0),
        limit: params.number("limit")?.unwrap_or(0),
        values: params.truth("values")?.unwrap_or(true),
    };
    let read = ReadOp::QueueItems(Box::new(asked), web.gateway.settings.queues.range_page);
    let Success::QueueItems { revision, items, more, .. } = client.read(read).await? else {
        return Err(unexpected());
    };
    Ok(send(client, queue_bodies::items(items, revision, more)))
}

async fn post(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let row = WRITES.into_iter().find(|(op, ..)| Params::has(request.head(), "op", op));
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        let Some((op, _, known)) = row else {
            let all = WRITES.map(|(op, ..)| op).join(", ");
            return Err(bad_request(format!("POST needs ?op= with one of {all}")));
        };
        let value = match op {
            "put" => web.body(&client, body.into_inner()).await?,
            _ => no_body(body.into_inner()).await.map(|()| Bytes::new())?,
        };
        let params = Params::of(request.head(), known)?;
        match encoded(request.head()) {
            Some(refused) => Ok(refused),
            None if op == "extend" => extend(&client, &name_of(&request)?, &params).await,
            None => write(&request, &client, action(op, &params, value)?, &params).await,
        }
    };
    // A take that waits is slow by design, so it must not count as a slow request.
    let waits = Params::names(request.head(), "wait_ms");
    let operation = if waits { "wait" } else { row.map_or("other", |(_, name, _)| name) };
    respond(web.gateway.metrics.measure(operation, answer).await)
}

fn action(op: &str, params: &Params, value: Bytes) -> Result<QueueAction, Failure> {
    let retries = Retries {
        delay_ms: params.number("retry_delay_ms")?,
        max_attempts: params.number("max_attempts")?,
        dead: params.utf8("dead")?,
    };
    let number = || params.required("number");
    let fence = || params.required("fence");
    Ok(match op {
        "put" => QueueAction::Put { value, delay_ms: params.number("delay_ms")?.unwrap_or(0) },
        "take" => {
            QueueAction::Take { ttl_ms: params.number("ttl_ms")?.unwrap_or(USUAL_TTL_MS), retries }
        }
        "acknowledge" => QueueAction::Acknowledge { number: number()?, fence: fence()? },
        "give_back" => QueueAction::GiveBack {
            number: number()?,
            fence: fence()?,
            error: params.text("error"),
            untried: params.truth("untried")?.unwrap_or(false),
            retries,
        },
        "retry" => QueueAction::Retry { number: number()?, to: params.utf8("to")? },
        "remove" => QueueAction::Remove {
            number: number()?,
            force: params.truth("force")?.unwrap_or(false),
        },
        _ => return Err(unexpected()),
    })
}

async fn write(
    request: &HttpRequest,
    client: &Client,
    action: QueueAction,
    params: &Params,
) -> Answer {
    let headers = request.headers();
    if ["if-match", "if-none-match", "if-unmodified-since", "content-range"]
        .iter()
        .any(|name| headers.contains_key(*name))
    {
        return Err(bad_request("a queue's requests take no conditions and no `Content-Range`"));
    }
    let queue = name_of(request)?;
    let op = as_write(&Op::from(QueueOp { queue: queue.clone(), action }))?;
    let id = write_id(idempotency(headers)?, acked(headers)?);
    let wait_ms = params.number("wait_ms")?.unwrap_or(0);
    if wait_ms > LONGEST_WAIT_MS {
        return Err(bad_request(format!("`wait_ms` may be at most {LONGEST_WAIT_MS}")));
    }
    let written = match wait_ms {
        0 => client.write(op, id).await?,
        _ => take_within(request, client, &queue, (op, id), Duration::from_millis(wait_ms)).await?,
    };
    let Success::Queue { revision, item, more, .. } = written else { return Err(unexpected()) };
    Ok(send(client, queue_bodies::written(item.as_deref(), revision, more)))
}

/// Waits before it takes, because a session would keep the reply of a take that finds nothing.
async fn take_within(
    request: &HttpRequest,
    client: &Client,
    queue: &str,
    (take, id): (WriteOp, WriteId),
    time: Duration,
) -> OpResult {
    let end = Instant::now() + time;
    // A retry must not wait for another item while its claim runs out.
    if let Some(first) = client.kept_reply(&take, id).await? {
        return first;
    }
    client.check_write(&take).await?;
    loop {
        let left = end.saturating_duration_since(Instant::now());
        let is_woken = tokio::select! {
            biased;
            () = hangup(request) => {
                return Err(bad_request("the client has closed the connection: nothing was taken"));
            }
            is_woken = client.wait_for_item(queue, (&take, id), left) => is_woken?,
        };
        let reply = client.write(take.clone(), id).await?;
        let was_beaten = is_woken && matches!(reply, Success::Queue { item: None, .. });
        if !was_beaten || id.session.is_some() || end <= Instant::now() {
            return Ok(reply);
        }
    }
}

/// Renews the lease of a claim.
async fn extend(client: &Client, queue: &str, params: &Params) -> Answer {
    let (number, fence) = (params.required("number")?, params.required("fence")?);
    let key = QueueKey { queue, number, part: QueuePart::Claim }.to_bytes();
    let Success::Get { entry, .. } =
        client.read(ReadOp::Get(Get { key, ..Get::default() })).await?
    else {
        return Err(unexpected());
    };
    let Some(claim) = entry.filter(|claim| claim.create_revision == fence) else {
        let text = format!("the claim on item {number} is lost: another worker may have the item");
        return Err(Failure::new(ErrorCode::NotFound, text));
    };
    let Success::Lease(lease) = client.renew(claim.lease).await? else { return Err(unexpected()) };
    Ok(HttpResponse::Ok().json(json!({"ttl_ms": lease.ttl_ms})))
}

fn name_of(request: &HttpRequest) -> Result<String, Failure> {
    match String::from_utf8(key_of(request.head())?.into()) {
        Ok(name) if !name.is_empty() => Ok(name),
        _ => Err(bad_request("a queue's name must be UTF-8, and not empty")),
    }
}

fn send(client: &Client, body: Body) -> HttpResponse {
    let body = in_pieces(client.answer(body));
    HttpResponse::Ok().insert_header((CONTENT_TYPE, "application/json")).body(body)
}
