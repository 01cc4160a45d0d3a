"""The `on_call` hook gets each call's operation, duration, attempts and outcome."""

import asyncio
import contextvars
import threading

import pytest
from manual_node import cancelled, manual_node, until

import quorate
from quorate import sync, tracing

REQUEST = contextvars.ContextVar("request", default=None)


def lines(reports):
    return [
        f"{it.operation} {it.attempts} {it.outcome} {it.code or ''}".strip()
        for it in reports
        if it.operation != "ping"
    ]


async def test_each_outcome_is_reported_with_its_attempts():
    reports = []
    async with manual_node("put") as node:
        db = await quorate.connect(node.address, deadline=30, on_call=reports.append)
        retried = asyncio.create_task(db.put("secret", "secret"))
        (await node.next()).socket.transport.abort()
        await (await node.next()).succeed()
        await retried
        refused = asyncio.create_task(db.put("secret", "secret"))
        await (await node.next()).refuse("permission_denied")
        await asyncio.gather(refused, return_exceptions=True)
        await cancelled(node, db.put("secret", "secret"))
        unanswered = asyncio.create_task(db.put("secret", "secret"))
        await node.next()
        await db.close()
        await asyncio.gather(unanswered, db.get("secret"), return_exceptions=True)
    assert lines(reports) == [
        "put 2 done",
        "put 1 refused permission_denied",
        "put 1 cancelled",
        "put 1 unknown",
        "get 0 refused closed",
    ]
    assert all(report.duration > 0 for report in reports)
    assert "secret" not in repr(reports)


async def test_the_hook_runs_in_the_callers_context(endpoints):
    seen = set()

    async def serve(request):
        REQUEST.set(request)
        await db.increment(request)

    def hook(report):
        seen.add((report.operation, REQUEST.get()))

    async with quorate.connect(endpoints, on_call=hook) as db:
        await asyncio.gather(serve("ann"), serve("bob"))
    assert seen == {("ping", None), ("increment", "ann"), ("increment", "bob")}


def test_the_blocking_client_reports_in_the_callers_context(endpoints):
    seen = {}

    def hook(report):
        seen[report.operation] = (REQUEST.get(), report.outcome, threading.current_thread())

    def serve():
        REQUEST.set("ann")
        db.within(30).increment("n")
        with db.lock("traced"):
            queue = db.queue("traced")
            queue.put("job")
            queue.take().give_back()

    with sync.connect(endpoints, on_call=hook) as db:
        contextvars.copy_context().run(serve)
    assert seen["increment"] == ("ann", "done", threading.current_thread())
    for operation in ("lease_grant", "queue_put", "queue_take", "queue_give_back", "lease_revoke"):
        assert seen[operation][:2] == ("ann", "done"), operation


def test_a_failing_hook_harms_no_call(endpoints, caplog):
    with sync.connect(endpoints, on_call=lambda _: 1 / 0) as db:
        assert db.increment("unharmed") == 1
        db.put("text", "a")
        with pytest.raises(quorate.NotExecuted, match="bad_request"):
            db.increment("text")
    assert "ZeroDivisionError" in caplog.text


def test_a_hook_that_would_never_run_is_refused():
    for hook in (asyncio.sleep, "print"):
        with pytest.raises(TypeError, match="on_call"):
            quorate.connect("127.0.0.1:1", on_call=hook)


async def test_renewals_are_not_reported():
    reports = []
    async with (
        manual_node() as node,
        quorate.connect(node.address, on_call=reports.append) as db,
        db.lease(ttl=3),
    ):
        await until(lambda: len(node.all("lease_keep_alive")) > 1)
        assert lines(reports) == ["lease_grant 1 done"]


async def test_without_a_hook_nothing_is_measured(endpoints, monkeypatch):
    monkeypatch.setattr(tracing.Trace, "__init__", lambda *_: pytest.fail("a trace was made"))
    async with quorate.connect(endpoints) as db:
        assert await db.increment("plain") == 1
    with sync.connect(endpoints) as blocking:
        assert blocking.increment("plain") == 2
