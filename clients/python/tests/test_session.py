"""Every call ends, and reports its outcome truthfully."""

import asyncio
import pickle
import socket
import sys

import msgpack
import pytest
from support import error, fake_node, fake_server

import quorate
from quorate import wire


@pytest.mark.parametrize("code", ["unknown_outcome", "timeout"])
async def test_a_sessionless_write_in_doubt_is_not_sent_again(code):
    names = []

    def answer(name, _):
        names.append(name)
        return error(code) if name == "increment" else None

    async with fake_node(answer) as address, quorate.connect(address, sessionless=True) as db:
        with pytest.raises(quorate.Unknown):
            await db.increment("n")
        await db.status()
    assert names.count("increment") == 1


async def test_an_operators_command_in_doubt_is_never_reported_as_not_executed():
    codes = ["unknown_outcome", "bad_request"]

    def answer(name, _):
        if name == "resolve":
            return {"ok": {"state": "not_executed"}}
        return error(codes.pop(0)) if name == "remove_member" else None

    async with fake_node(answer) as address, quorate.connect(address) as db:
        with pytest.raises(quorate.Unknown) as raised:
            await db.call("remove_member", {"id": 3})
        with pytest.raises(quorate.Unknown):
            await db.resolve(raised.value)


async def test_a_write_reported_as_not_executed_is_never_sent_again():
    names = []

    def answer(name, _):
        names.append(name)
        if name == "hello" and names.count("hello") == 2:
            return error("unauthenticated")
        return error("no_leader") if name == "put" and names.count("put") == 1 else None

    async with fake_node(answer) as address, quorate.connect(address) as db:
        with pytest.raises(quorate.NotExecuted, match="unauthenticated"):
            await db.put("a", "1")
        await db.status()
    assert names.count("put") == 1


async def test_a_cancelled_write_can_be_resolved(endpoints):
    async def write(db):
        try:
            await db.increment("cancelled")
        except asyncio.CancelledError as cancelled:
            return cancelled.__cause__

    async with quorate.connect(endpoints) as db:
        writing = asyncio.create_task(write(db))
        while not db._session._sent:
            await asyncio.sleep(0)
        writing.cancel()
        unknown = await writing
        await db.put("later", "")
        assert (await db.resolve(unknown))["number"] == 1


@pytest.mark.parametrize(
    "garbage",
    [
        b"",
        b"\xc1\xc1",
        b"\x92\x00",
        b"\xdd\xff\xff\xff\xff",
        "text",
        msgpack.packb([0, {"ok": 1}]),
        msgpack.packb([0, {"error": {}}]),
    ],
)
def test_bytes_of_another_program_are_not_taken_for_replies(garbage):
    with pytest.raises(wire.ProtocolError):
        wire.decode(wire.as_bytes(garbage))


async def test_another_program_on_a_port_is_named_or_skipped(endpoints):
    async with fake_server(lambda message: message) as echo:
        with pytest.raises(quorate.NotExecuted, match="not a Quorate reply"):
            await quorate.connect(echo, deadline=4)
        async with quorate.connect([echo, endpoints]) as db:
            await db.put("skipped", "1")
            assert (await anext(db.follow("skipped"))).value == b"1"


async def test_the_work_for_a_call_does_not_grow_with_the_calls_under_way(endpoints):
    async def lines_per_call(db, count):
        lines = 0

        def trace(frame, *_):
            nonlocal lines
            if frame.f_globals.get("__package__") != "quorate":
                return None
            lines += 1
            return trace

        # Executed lines, unlike time, do not depend on the machine's load.
        sys.settrace(trace)
        try:
            await asyncio.gather(*[db.get("a") for _ in range(count)])
            await asyncio.gather(*[db.put("a", "") for _ in range(count)])
        finally:
            sys.settrace(None)
        return lines / count

    async with quorate.connect(endpoints, deadline=50) as db:
        assert await lines_per_call(db, 2_000) < 2 * await lines_per_call(db, 20)


def test_a_client_of_another_event_loop_says_so(endpoints):
    async def connect():
        return await quorate.connect(endpoints)

    db = asyncio.run(connect())
    with pytest.raises(quorate.NotExecuted, match="another event loop"):
        asyncio.run(db.get("a"))
    asyncio.run(db.close())


def test_an_unknown_outcome_never_says_that_nothing_was_done():
    refusal = "node 2 knows no leader: nothing was done, retry after a pause"
    assert str(quorate.Unknown(1, 2, refusal)).endswith("): node 2 knows no leader")


@pytest.mark.parametrize(
    "original",
    [
        quorate.NotExecuted("timeout", "late"),
        quorate.Unknown(1, 2, "late"),
        quorate.Compacted("gone", 5),
        quorate.Lost("lost"),
    ],
)
def test_errors_survive_pickling(original):
    restored = pickle.loads(pickle.dumps(original))
    assert repr(restored) == repr(original)
    assert vars(restored) == vars(original)


async def test_a_host_whose_first_ip_address_drops_packets_is_reached(endpoints, monkeypatch):
    # A listener with a full backlog drops further attempts to connect.
    full = socket.create_server(("127.0.0.1", 0), backlog=0)
    with full, socket.create_connection(full.getsockname()):
        found = socket.getaddrinfo(*full.getsockname(), type=socket.SOCK_STREAM)
        found += socket.getaddrinfo(*endpoints.split(":"), type=socket.SOCK_STREAM)
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_: found)
        async with quorate.connect(endpoints.replace("127.0.0.1", "localhost")) as db:
            assert db.state == "connected"


async def test_an_answer_of_more_than_64_mib_arrives():
    def answer(name, _):
        return {"ok": {"value": bytes(65 << 20)}} if name == "status" else None

    async with fake_node(answer) as address, quorate.connect(address, deadline=50) as db:
        assert len((await db.status())["value"]) == 65 << 20


async def test_cancelled_writes_are_listed_and_resolved_after_many_more_calls(endpoints):
    async with quorate.connect(endpoints) as db:
        writing = asyncio.create_task(db.increment("listed"))
        while not db._session._sent:
            await asyncio.sleep(0)
        writing.cancel()
        await asyncio.gather(*[db.put("later", "") for _ in range(2_100)])
        [unknown] = db.unresolved()
        assert unknown.operation == "increment"
        assert unknown.key == b"listed"
        assert (await db.resolve(unknown))["number"] == 1
        assert db.unresolved() == []


async def test_garbage_or_fragments_in_a_running_session():
    pings = []

    def answer(message):
        number = msgpack.unpackb(message)[0]
        reply = msgpack.packb([number, {"ok": {"session": 0, "limits": {}, "cluster": "fake"}}])
        if number == 0:
            return reply
        pings.append(number)
        return reply[:-1] if len(pings) == 1 else [reply[:3], reply[3:]]

    async with fake_server(answer) as address, quorate.connect(address, learn_members=False):
        assert pings == [1, 2]
