// Sends the client's calls to OpenTelemetry, if the environment names a collector.

import { tracingChannel } from "node:diagnostics_channel";

import { SpanKind, SpanStatusCode, context, trace } from "@opentelemetry/api";
import type { Span } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { defaultResource, detectResources, envDetector } from "@opentelemetry/resources";
import { BatchSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import type { CallTrace } from "quorate-client";

const tracer = trace.getTracer("workers");

/** Starts exporting. Returns a function that sends the last spans. */
export function startTelemetry(): () => Promise<void> {
  if (!process.env.OTEL_EXPORTER_OTLP_ENDPOINT) return async () => {};
  const provider = new TracerProvider({
    resource: defaultResource().merge(detectResources({ detectors: [envDetector] })),
    spanProcessors: [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })],
  });
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  trace.setGlobalTracerProvider(provider);
  traceCalls();
  return () => provider.shutdown().catch((error) => console.error(`spans were lost: ${error}`));
}

/** Runs some work within a span, which becomes the parent of its calls. */
export function inSpan<T>(name: string, work: () => Promise<T>): Promise<T> {
  return tracer.startActiveSpan(name, (span) => work().finally(() => span.end()));
}

function traceCalls(): void {
  const spans = new WeakMap<CallTrace, Span>();
  const { start, asyncEnd } = tracingChannel("quorate:call");
  start.subscribe((message) => {
    const call = message as CallTrace;
    const attributes = { "db.system.name": "quorate", "db.operation.name": call.operation };
    spans.set(call, tracer.startSpan(call.operation, { kind: SpanKind.CLIENT, attributes }));
  });
  asyncEnd.subscribe((message) => {
    const call = message as CallTrace;
    const span = spans.get(call);
    span?.setAttributes({
      "db.response.status_code": call.code,
      "quorate.attempts": call.attempts,
      "quorate.outcome": call.outcome,
    });
    if (call.outcome === "refused" || call.outcome === "unknown") {
      span?.setStatus({ code: SpanStatusCode.ERROR });
    }
    span?.end();
  });
}
