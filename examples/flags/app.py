"""A web service with feature flags and a rate limiter, which all its instances share."""

import asyncio
import contextlib
import logging
import math
import os
import time
from collections.abc import AsyncIterator
from typing import Annotated

from fastapi import Body, Depends, FastAPI, Header, HTTPException, Request
from fastapi.responses import JSONResponse
from opentelemetry import trace

import quorate

LIMIT = int(os.environ.get("RATE_LIMIT", "100"))
WINDOW_SECONDS = float(os.environ.get("RATE_WINDOW_SECONDS", "60"))
DEADLINE_SECONDS = 3
"""Long enough to outlast a failover, and short enough for a user who waits."""
FLAGS = "flags/"

logging.basicConfig(level=logging.INFO)
log = logging.getLogger("flags")
tracer = trace.get_tracer("flags")


def record_span(call: quorate.CallReport) -> None:
    """Add a call that has just ended to the trace of the current request."""
    ended = time.time_ns()
    span = tracer.start_span(
        call.operation,
        kind=trace.SpanKind.CLIENT,
        start_time=ended - round(call.duration * 1e9),
        attributes={
            "db.system.name": "quorate",
            "db.operation.name": call.operation,
            "quorate.attempts": call.attempts,
            "quorate.outcome": call.outcome,
        },
    )
    if call.code:
        span.set_attribute("db.response.status_code", call.code)
    if call.outcome in ("refused", "unknown"):
        span.set_status(trace.StatusCode.ERROR)
    span.end(ended)


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Open one client and one copy of the flags for the whole process."""
    # Without addresses, `connect` reads QUORATE_ENDPOINTS and the other variables.
    async with quorate.connect(lazy=True, deadline=DEADLINE_SECONDS, on_call=record_span) as db:
        app.state.db = db
        app.state.flags = db.view(FLAGS)
        try:
            await app.state.flags.ready(wait=DEADLINE_SECONDS)
        except TimeoutError:
            log.warning("starting without the cluster: all flags are off until it answers")
        log.info("running on %s", type(asyncio.get_running_loop()).__module__)
        yield


# FastAPI makes a span of each request, and sets up OpenTelemetry's SDK from the OTEL_ variables.
app = FastAPI(lifespan=lifespan, telemetry={"auto_configure": True})


async def database(request: Request) -> quorate.Client:
    """Return the process's client."""
    db: quorate.Client = request.app.state.db
    return db


async def current_flags(request: Request) -> dict[str, bool]:
    """Return the flags from memory. During an outage they keep their last values."""
    view: quorate.View = request.app.state.flags
    if not view.revision:
        return {}
    return {
        key.decode(errors="replace").removeprefix(FLAGS): entry.value == b"on"
        for key, entry in view.entries().items()
    }


Database = Annotated[quorate.Client, Depends(database)]
Flags = Annotated[dict[str, bool], Depends(current_flags)]


async def limited_user(db: Database, x_user: Annotated[str, Header(max_length=200)]) -> str:
    """Count a request, and refuse it if its user has made too many in this window."""
    if await db.increment(f"rate/{x_user}", ttl=WINDOW_SECONDS) > LIMIT:
        retry_after = {"Retry-After": str(math.ceil(WINDOW_SECONDS))}
        raise HTTPException(429, "too many requests", retry_after)
    return x_user


@app.exception_handler(quorate.QuorateError)
async def on_cluster_error(_request: Request, error: quorate.QuorateError) -> JSONResponse:
    """Refuse a request that could not be counted, so that the limit holds in an outage too.

    An unknown outcome is not resolved here: at worst a refused request was counted, and setting a
    flag twice does no harm.
    """
    log.warning("%s", error)
    is_permanent = isinstance(error, quorate.NotExecuted) and not error.may_retry
    return JSONResponse({"detail": "the store has failed"}, 500 if is_permanent else 503)


@app.get("/greeting")
async def greet(user: Annotated[str, Depends(limited_user)], flags: Flags) -> str:
    """Do the service's real work, which a flag changes."""
    return f"HELLO, {user.upper()}!" if flags.get("loud") else f"Hello, {user}."


@app.get("/flags")
async def list_flags(flags: Flags) -> dict[str, bool]:
    """List the flags as this instance sees them."""
    return flags


@app.put("/flags/{name}", status_code=204)
async def set_flag(name: str, is_on: Annotated[bool, Body()], db: Database) -> None:
    """Switch a flag for all instances. They see it a moment later."""
    await db.put(FLAGS + name, "on" if is_on else "off")


@app.get("/health")
async def health(request: Request, db: Database) -> dict[str, str | float | None]:
    """Answer even without the cluster, and say how old the flags are."""
    age = request.app.state.flags.age
    return {"cluster": db.state, "flags_age_seconds": age if math.isfinite(age) else None}
