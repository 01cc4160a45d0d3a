//! Sends the spans of requests, and of the calls that they make, to OpenTelemetry.

use std::error::Error;

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::middleware::Next;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::{Instrument, Level};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;

/// Starts exporting if the environment names a collector. Shut the result down to send the rest.
pub fn start() -> Result<Option<SdkTracerProvider>, Box<dyn Error>> {
    if std::env::var_os("OTEL_EXPORTER_OTLP_ENDPOINT").is_none_or(|url| url.is_empty()) {
        return Ok(None);
    }
    let exporter = SpanExporter::builder().with_http().build()?;
    let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).build();
    let wanted =
        Targets::new().with_targets(["ledger", "quorate_client"].map(|it| (it, Level::INFO)));
    let export = tracing_opentelemetry::layer().with_tracer(provider.tracer("ledger"));
    tracing::subscriber::set_global_default(
        tracing_subscriber::registry().with(export).with(wanted),
    )?;
    Ok(Some(provider))
}

/// Serves a request within a span, which becomes the parent of the client's spans.
pub async fn in_span(
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> actix_web::Result<ServiceResponse> {
    let name = format!("{} {}", request.method(), request.match_pattern().unwrap_or_default());
    let span = tracing::info_span!("request", otel.name = name, otel.kind = "server");
    next.call(request).instrument(span).await
}
