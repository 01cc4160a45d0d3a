"""Receives an application's spans, as an OpenTelemetry collector does: by OTLP over HTTP."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span, Status


class Collector(ThreadingHTTPServer):
    """Listens on loopback during a `with` block."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Receiver)
        self.spans: list[Span] = []
        self.variables = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{self.server_port}",
            "NO_PROXY": "127.0.0.1",
            "no_proxy": "127.0.0.1",
        }

    def __enter__(self) -> Collector:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def calls(self) -> set[tuple[str, str, str]]:
        """Check the client's spans. Return the root's name, the operation and the end of each."""
        by_id = {span.span_id: span for span in self.spans}
        found = set()
        for span in self.spans:
            fields = {it.key: _plain(it.value) for it in span.attributes}
            if fields.get("db.system.name") != "quorate":
                continue
            outcome = fields["quorate.outcome"]
            assert (span.name, span.kind) == (fields["db.operation.name"], Span.SPAN_KIND_CLIENT)
            assert span.end_time_unix_nano > span.start_time_unix_nano or outcome != "done"
            assert fields["quorate.attempts"] >= (outcome == "done")
            is_error = span.status.code == Status.STATUS_CODE_ERROR
            assert is_error == (outcome in ("refused", "unknown"))
            root = span
            while root.parent_span_id in by_id:
                root = by_id[root.parent_span_id]
            found.add((root.name, span.name, fields.get("db.response.status_code", outcome)))
        return found

    def shows(self, text: str) -> bool:
        """Return whether any span contains a text."""
        return any(text.encode() in span.SerializeToString() for span in self.spans)


def _plain(value: Any) -> Any:
    return getattr(value, value.WhichOneof("value"))


class _Receiver(BaseHTTPRequestHandler):
    server: Collector

    def do_POST(self) -> None:
        body = self._body()
        if self.path == "/v1/traces":
            for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
                self.server.spans.extend(it for scope in resource.scope_spans for it in scope.spans)
        self.send_response(200)
        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def _body(self) -> bytes:
        if length := self.headers["Content-Length"]:
            return self.rfile.read(int(length))
        # Node.js sends chunks.
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()
        return body
