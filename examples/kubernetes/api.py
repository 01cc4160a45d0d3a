"""A small client for JSON over HTTPS on loopback."""

import contextlib
import http.client
import json
import ssl
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

from machine import ExampleError

Json = dict[str, Any]

# An API server gives up on a request after 60 s, and its answer says more than a timeout here.
TIMEOUT_SECONDS = 90


class RequestError(ExampleError):
    """A request got no answer, or an error."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


@dataclass
class Api:
    """One server's API. It never retries, so that its caller sees every failure."""

    name: str
    port: int
    tls: ssl.SSLContext
    headers: dict[str, str] = field(default_factory=dict)
    _connection: http.client.HTTPSConnection | None = None

    @property
    def url(self) -> str:
        """The server's address."""
        return f"https://127.0.0.1:{self.port}"

    def keep_alive(self) -> "Api":
        """Returns a copy, for one thread, that uses one connection for all its requests."""
        return replace(self, _connection=self._new_connection())

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """Sends one request, and returns the answer."""
        with self._request(method, path, body) as response:
            return dict(json.load(response))

    def answers(self, path: str) -> bool:
        """Whether a GET succeeds."""
        with contextlib.suppress(RequestError), self._request("GET", path):
            return True
        return False

    def stream(self, path: str) -> Iterator[Json]:
        """Yields the lines of an answer as they arrive."""
        with self._request("GET", path) as response:
            yield from map(json.loads, response)

    def _new_connection(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(
            "127.0.0.1", self.port, timeout=TIMEOUT_SECONDS, context=self.tls
        )

    @contextlib.contextmanager
    def _request(
        self, method: str, path: str, body: Json | None = None
    ) -> Iterator[http.client.HTTPResponse]:
        what = f"{method} {path} at {self.name}"
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        text = None if body is None else json.dumps(body).encode()
        connection = self._connection or self._new_connection()
        try:
            connection.request(method, path, text, {"Content-Type": kind, **self.headers})
            response = connection.getresponse()
            if response.status >= 300:
                answer = response.read().decode(errors="replace").strip()
                raise RequestError(f"{what}: {response.status} {answer}", response.status)
            yield response
        except (OSError, ValueError, http.client.HTTPException) as error:
            # A closed connection opens again for the next request.
            connection.close()
            raise RequestError(f"{what}: {error!r}") from error
        finally:
            if connection is not self._connection:
                connection.close()
