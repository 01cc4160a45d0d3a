//! `/version`, `/health`, `/livez` and etcd's form of `/readyz`. They reveal no data, so they need no
//! token. The checks and their output follow `etcd:server/etcdserver/api/etcdhttp/health.go` of etcd 3.6.

use std::fmt::Write;
use std::rc::Rc;

use actix_web::guard::{GuardContext, fn_guard};
use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, Resource, web};
use futures_util::future::join_all;
use serde_json::json;

use super::plain;
use super::routes::wrong_method;
use crate::etcd::Api;
use crate::etcd::health::{Health, LIVE, Probe, READY};

/// The routes, which answer even above the connection limit. Register them before Quorate's own
/// `/readyz`, which takes no parameters.
pub(crate) fn probes() -> [Resource; 5] {
    let has_parameters = |context: &GuardContext<'_>| {
        let query = context.head().uri.query().unwrap_or_default();
        parameters(query).any(|(name, _)| name == "verbose" || name == "exclude")
    };
    [
        web::resource("/version").get(version),
        web::resource("/health").get(health),
        web::resource(["/livez", "/livez/{check}"]).get(|request, api| run(request, api, LIVE)),
        web::resource("/readyz/{check}").get(|request, api| run(request, api, READY)),
        web::resource("/readyz")
            .guard(fn_guard(has_parameters))
            .get(|request, api| run(request, api, READY)),
    ]
    .map(|probe| probe.default_service(web::to(|| async { wrong_method("GET, HEAD") })))
}

async fn version(api: web::Data<Rc<Api>>) -> HttpResponse {
    let server = &api.settings.web.etcd_version;
    let minor = api.minor_version();
    // `json!` would sort the fields, and scripts compare the text with etcd's.
    let text =
        format!(r#"{{"etcdserver":"{server}","etcdcluster":"{minor}","storage":"{minor}"}}"#);
    HttpResponse::Ok().content_type("application/json").body(text)
}

fn parameters(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// Runs the check that the path names, or all that are not excluded.
async fn run(request: HttpRequest, api: web::Data<Rc<Api>>, all: &[Probe]) -> HttpResponse {
    let given = || parameters(request.query_string());
    let only = request.match_info().get("check");
    let is_wanted = |probe: &&Probe| match only {
        Some(name) => probe.name == name,
        None => !given().any(|parameter| parameter == ("exclude", probe.name)),
    };
    let wanted: Vec<&Probe> = all.iter().filter(is_wanted).collect();
    if only.is_some() && wanted.is_empty() {
        return plain(StatusCode::NOT_FOUND, "404 page not found\n");
    }
    let results = join_all(wanted.iter().map(|probe| probe.run(&api))).await;
    let mut lines = String::new();
    for (probe, result) in wanted.iter().zip(&results) {
        let _ = match result {
            Ok(()) => writeln!(lines, "[+]{} ok", probe.name),
            Err(why) => writeln!(lines, "[-]{} failed: {why}", probe.name),
        };
    }
    if results.iter().any(Result::is_err) {
        return plain(StatusCode::SERVICE_UNAVAILABLE, lines + "\n");
    }
    let is_verbose = given().any(|(name, _)| name == "verbose");
    plain(StatusCode::OK, if is_verbose { lines + "ok\n" } else { "ok\n".to_owned() })
}

async fn health(request: HttpRequest, api: web::Data<Rc<Api>>) -> HttpResponse {
    // Each option makes the check weaker, so ignoring an unknown one, as etcd does, is safe.
    let has = |option: &str| request.query_string().split('&').any(|given| given == option);
    let check =
        Health { serializable: has("serializable=true"), ignores_space: has("exclude=NOSPACE") };
    let (status, health, reason) = match check.run(&api).await {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
    };
    plain(status, json!({"health": health, "reason": reason}).to_string())
}
