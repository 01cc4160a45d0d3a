//! `/version` and `/health`. They reveal no data, so they need no token.

use std::rc::Rc;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, Resource, web};
use serde_json::json;

use super::plain;
use super::routes::wrong_method;
use crate::etcd::Api;
use crate::etcd::health::Check;

/// The routes, which answer even above the connection limit.
pub(crate) fn probes() -> [Resource; 2] {
    [web::resource("/version").get(version), web::resource("/health").get(health)]
        .map(|probe| probe.default_service(web::to(|| async { wrong_method("GET, HEAD") })))
}

async fn version(api: web::Data<Rc<Api>>) -> HttpResponse {
    let server = api.settings.web.etcd_version.as_str();
    let minor = server.rsplit_once('.').map_or(server, |(minor, _)| minor);
    HttpResponse::Ok().json(json!({"etcdserver": server, "etcdcluster": format!("{minor}.0")}))
}

async fn health(request: HttpRequest, api: web::Data<Rc<Api>>) -> HttpResponse {
    // Each option makes the check weaker, so ignoring an unknown one, as etcd does, is safe.
    let has = |option: &str| request.query_string().split('&').any(|given| given == option);
    let check =
        Check { serializable: has("serializable=true"), ignores_space: has("exclude=NOSPACE") };
    let (status, health, reason) = match check.run(&api).await {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
    };
    plain(status, json!({"health": health, "reason": reason}).to_string())
}
