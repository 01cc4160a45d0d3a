"""The client works on other event loops, after a pause, behind a balancer and without a cluster."""

import asyncio
import socket
import sys
import types

import pytest
import uvloop
from manual_node import manual_node, until
from support import fake_node

import quorate
from quorate import calls, dialer, sync, testing, transport
from quorate.clock import now
from quorate.route import Route


def test_uvloop_connects_writes_and_closes(endpoints):
    async def main():
        async with quorate.connect(endpoints.replace("127.0.0.1", "localhost")) as db:
            return await db.increment("uvloop")

    assert uvloop.run(main()) == 1


def test_uvloop_passes_over_a_silent_ip_of_a_host(endpoints):
    port = int(endpoints.rpartition(":")[2])

    class Loop(uvloop.Loop):
        async def getaddrinfo(self, *_, **__):
            return [(0, 0, 0, "", (ip, port)) for ip in ("127.0.0.2", "127.0.0.1")]

    async def main():
        async with quorate.connect(f"localhost:{port}") as db:
            return await db.increment("second ip")

    with socket.create_server(("127.0.0.2", port)):
        assert uvloop.run(main(), loop_factory=Loop) == 1


async def test_a_bug_while_dialing_invites_no_retry(unused_address, monkeypatch):
    monkeypatch.setattr(transport, "connect", lambda: None)
    async with quorate.connect(unused_address, lazy=True) as db:
        for work in (db.get("a"), db.lock("a").acquire(), db.view("a").ready()):
            with pytest.raises(quorate.NotExecuted, match="TypeError") as raised:
                await work
            assert not raised.value.may_retry


async def test_a_call_that_close_ends_invites_no_retry():
    async with manual_node("get", "queue_take") as node, quorate.connect(node.address) as db:
        waiting = [asyncio.create_task(call) for call in (db.get("a"), db.queue("a").try_take())]
        await until(lambda: node.all("queue_take"))
        await db.close()
        assert [error.code for error in await asyncio.gather(*waiting, return_exceptions=True)] == [
            "closed",
            "closed",
        ]


@pytest.mark.parametrize("sessionless", [False, True])
async def test_after_a_pause_only_a_new_ping_lets_writes_go(monkeypatch, sessionless):
    async with (
        manual_node("ping") as node,
        quorate.connect(node.address, lazy=True, sessionless=sessionless) as db,
    ):
        await db.put("before", "")
        early = asyncio.create_task(db.call("ping", {}))
        old_ping = await node.next()
        for module in (calls, quorate.session):
            monkeypatch.setattr(module, "now", lambda: now() + 31)
        writes = asyncio.gather(db.put("first", ""), db.put("second", ""))
        new_ping = await node.next()
        await old_ping.succeed()
        await early
        await db.call("lease_keep_alive", {"lease": 1})
        assert len(node.all("put")) == 1
        await new_ping.succeed()
        await writes
        assert [put.arguments["key"] for put in node.all("put")[1:]] == [b"first", b"second"]


async def test_an_address_that_never_answered_is_not_waited_for(monkeypatch):
    monkeypatch.setattr(dialer, "SILENCE_SECONDS", 600)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with fake_node(lambda *_: None) as listed:
            dials = Route([listed], None).dialer
            with pytest.raises(TimeoutError):
                async with dials.dial(f"127.0.0.1:{silent.getsockname()[1]}"):
                    pass
            assert dials._slow, "the attempt goes on, in case the node is only slow"
            await dials.close()


def test_a_program_starts_before_the_cluster_and_can_limit_its_waits():
    cluster = testing.Cluster()
    with sync.connect(cluster.endpoints, lazy=True, deadline=60) as db:
        flags = db.within(0.2).view("flags/")
        with pytest.raises(quorate.NotExecuted, match="unreachable"):
            flags.get("flags/a")
        with pytest.raises(TimeoutError):
            flags.ready(wait=0)
        with pytest.raises(TimeoutError), db.view("flags/", wait=0.01):
            pass
        with pytest.raises(TimeoutError):
            db.election("a").leaders().next(wait=0.01)
        with cluster:
            db.put("flags/a", "on")
            assert flags.ready()


def test_eventlet_is_named_as_the_reason(unused_address, monkeypatch):
    patcher = types.SimpleNamespace(is_monkey_patched=lambda _: True)
    monkeypatch.setitem(sys.modules, "eventlet.patcher", patcher)
    with pytest.raises(RuntimeError, match="eventlet"):
        sync.connect(unused_address)
