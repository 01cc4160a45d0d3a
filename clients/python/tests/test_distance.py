"""With default settings, the client uses the node that serves it best."""

import asyncio
import logging

import pytest
from sites import sites

import quorate
from quorate import monitor, probes, sync

STALE = {"key": b"a", "consistency": "stale"}


@pytest.fixture(autouse=True)
def _search_sooner(monkeypatch):
    monkeypatch.setattr(probes, "MIN_RETURN_SECONDS", 0.2)


def connect(*nodes, **options):
    return quorate.connect([node.address for node in nodes], deadline=30, **options)


async def writer(db):
    return (await db.call("put", {}))["node"]


async def reader(db):
    return (await db.call("get", STALE))["node"]


async def reaches(ask, db, node):
    while await ask(db) != node.id:
        await asyncio.sleep(0.02)


async def receives(node, name, count):
    while node.requests.count(name) < count:
        await asyncio.sleep(0.02)


@pytest.mark.parametrize("sessionless", [False, True])
async def test_the_nearest_node_serves_though_it_is_listed_last(sessionless):
    async with sites() as (leader, far, near):
        leader.delay = 1
        far.delay = 1
        async with connect(leader, far, near, sessionless=sessionless) as db:
            assert await writer(db) == near.id
            assert await reader(db) == near.id
        assert leader.requests + far.requests == []


@pytest.mark.parametrize("sessionless", [False, True])
async def test_a_follower_that_does_not_relay_answers_only_stale_reads(sessionless):
    states = []
    async with sites() as (leader, _, near):
        near.relays = "never"
        async with connect(near, sessionless=sessionless, on_state=states.append) as db:
            assert await writer(db) == leader.id
            states.clear()
            await reaches(reader, db, near)
            await receives(near, "status", 2)
            assert states == []


async def test_the_blocking_client_reads_nearby_unless_its_own_write_is_missing_there():
    def work(leader, near):
        with sync.connect(near.address, deadline=30) as db:
            assert any(db.call("get", STALE)["node"] == near.id for _ in range(10_000))
            leader.revision = 2
            db.put("a", "1")
            assert db.call("get", STALE)["node"] == leader.id
            near.revision = 2
            assert db.call("get", STALE)["node"] == near.id

    async with sites() as (leader, _, near):
        near.relays = "never"
        await asyncio.to_thread(work, leader, near)


@pytest.mark.parametrize("lost", [0, 2])
async def test_stale_reads_go_on_when_either_node_vanishes(lost):
    async with sites() as nodes:
        nodes[2].relays = "never"
        async with connect(nodes[2]) as db:
            await reaches(reader, db, nodes[2])
            nodes[lost].is_reachable = False
            assert await reader(db) == nodes[2 - lost].id


async def test_stale_reads_go_on_while_the_session_finds_no_leader():
    async with sites() as (leader, _, near), connect(near) as db:
        leader.is_reachable = False
        near.leader = None
        writing = asyncio.create_task(writer(db))
        await receives(near, "hello", 2)
        assert await reader(db) == near.id
        near.leader = near
        assert await writing == near.id


async def test_a_sessionless_client_connects_without_a_leader():
    async with sites() as (_, _, near):
        near.leader = None
        async with connect(near, sessionless=True) as db:
            assert await reader(db) == near.id


async def test_writes_pass_through_a_follower_until_the_leader_can_be_reached():
    async with sites() as (leader, far, _):
        leader.is_reachable = False
        leader.delay = 0
        async with connect(far) as db:
            assert await writer(db) == far.id
            leader.is_reachable = True
            await reaches(writer, db, leader)


async def test_the_client_leaves_a_cut_off_node_and_still_sees_its_write_when_it_returns():
    async with sites() as (leader, _, near), connect(near) as db:
        near.leader = None
        leader.revision = 2
        assert await writer(db) == leader.id, "the welcome has named the leader's address"
        near.leader = leader
        await reaches(writer, db, near)
        reading = asyncio.create_task(db.call("get", STALE))
        await receives(near, "get", 2)
        near.revision = 2
        assert (await reading)["revision"] == 2


async def test_a_silent_leader_is_left_as_soon_as_another_is_known(caplog):
    caplog.set_level(logging.INFO, "quorate")
    async with sites() as (leader, _, near):
        near.relays = "never"
        leader.delay = 0
        async with connect(leader, near) as db:
            leader.is_reachable = False
            near.leader = near
            assert await writer(db) == near.id
            assert "no answer for" not in caplog.text


async def test_a_slow_node_that_answers_pings_is_not_left():
    async with sites() as (leader, _, near), connect(near) as db:
        near.ignores = {"put"}
        with pytest.raises(quorate.Unknown):
            await writer(db.within(2.5))
        assert (near.requests + leader.requests).count("put") == 1


async def test_large_requests_get_more_time_after_each_silence(monkeypatch, caplog):
    caplog.set_level(logging.INFO, "quorate")
    monkeypatch.setattr(monitor, "SILENCE_SECONDS", 0.2)
    async with sites() as (leader, _, _), connect(leader) as db:
        leader.ignores = {"put", "ping"}
        writing = asyncio.create_task(db.put("a", bytes(100_000)))
        await receives(leader, "put", 3)
        writing.cancel()
        assert "no answer for 0.4 s" in caplog.text


async def test_a_client_connects_although_every_handshake_outlasts_the_silence():
    async with sites() as nodes:
        for node in nodes:
            node.delay = 2.5
        async with quorate.connect([node.address for node in nodes], deadline=30) as db:
            await db.put("a", "1")
