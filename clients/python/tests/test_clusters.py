"""A client stays with its cluster, although one of its addresses leads to another."""

import asyncio

import pytest
from sites import sites
from support import error, fake_node

import quorate
from quorate import sync, testing


@pytest.fixture(scope="module")
def staging():
    cluster = testing.Cluster()
    cluster._config = cluster._config.replace('name = "test"', 'name = "staging"')
    with cluster, sync.connect(cluster.endpoints) as db:
        db.put("name", "staging")
        yield cluster.endpoints
        assert db.get("order") is None


def welcome(cluster, **more):
    return {"ok": {"session": 7, "limits": {}, "cluster": cluster, **more}}


async def test_a_list_whose_nodes_disagree_is_refused(endpoints, staging):
    for both in ([endpoints, staging], [staging, endpoints]):
        with pytest.raises(quorate.NotExecuted, match="different clusters") as refusal:
            await quorate.connect(both)
        assert refusal.value.code == "bad_request"
        assert f'{staging} to "staging"' in refusal.value.message


def test_the_blocking_client_takes_the_name_from_the_environment(endpoints, staging, monkeypatch):
    monkeypatch.setenv("QUORATE_ENDPOINTS", f"{staging},{endpoints}")
    with pytest.raises(quorate.NotExecuted, match="different clusters"):
        sync.connect()
    monkeypatch.setenv("QUORATE_CLUSTER", "test")
    with sync.connect() as db, sync.connect(cluster="staging") as other:
        assert db.get("name") is None
        assert other.get("name").text == "staging"


async def test_a_client_waits_for_its_cluster_with_its_session_and_its_watch(staging, caplog):
    with testing.Cluster() as own:
        db = await quorate.connect([staging, own.endpoints], cluster="test", deadline=50)
        async with db, db.watch(key="order") as watch:
            session = db._session.number
            own.kill(1)
            write = asyncio.create_task(db.put("order", "1"))
            with pytest.raises(quorate.NotExecuted):
                await db.within(1.5).get("name", consistency="stale")
            await asyncio.to_thread(own.start)
            assert await write == (await anext(watch)).revision
            assert db._session.number == session
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    reason = 'the node belongs to cluster "staging", not to "test"'
    assert warnings == [f"{staging} is not used: {reason}"]


async def test_the_first_name_is_kept_when_the_address_passes_to_another_cluster():
    name = "prod"
    served = []

    def answer(operation, _arguments):
        served.append((name, operation))
        if operation == "hello":
            return welcome(name)
        return error("no_leader") if name == "staging" else None

    async with fake_node(answer) as address, quorate.connect(address) as db:
        name = "staging"
        db._session._socket.transport.abort()
        while served.count(("staging", "hello")) < 3:
            with pytest.raises(quorate.NotExecuted):
                await db.within(0.2).get("a")
    assert {operation for cluster, operation in served if cluster == "staging"} == {"hello"}


@pytest.mark.parametrize("code", ["session_expired", "unauthenticated"])
@pytest.mark.parametrize("is_named", [True, False])
async def test_a_refusal_by_another_cluster_ends_neither_session_nor_call(code, is_named):
    refusals = 0
    is_away = False
    sessions = []

    def own(operation, arguments):
        if is_away and refusals < 2:
            return error("no_leader")
        if operation == "hello":
            sessions.append(arguments["session"])
            return welcome("prod")
        return None

    def other(_operation, arguments):
        nonlocal refusals
        if not is_away:
            return error("no_leader")
        if code == "session_expired" and arguments["session"] == 0:
            return welcome("staging")
        refusals += 1
        return {"error": {**error(code)["error"], **({"cluster": "staging"} if is_named else {})}}

    async with fake_node(own) as first, fake_node(other) as second:
        db = await quorate.connect([first, second], cluster="prod", relay=False, deadline=50)
        async with db:
            is_away = True
            await db.call("put", {"key": b"a", "value": b"1"})
    assert sessions == [None, 7]


async def test_members_are_not_asked_for_their_name():
    sessions = []

    def answer(operation, arguments):
        if operation == "hello":
            sessions.append(arguments["session"])
        return welcome("prod", members=members)

    async with fake_node(answer) as first, fake_node(answer) as second:
        members = [first, second]
        async with quorate.connect(members):
            assert sessions == [None]


async def test_a_leader_whose_address_leads_to_another_cluster_is_reached_through_a_follower():
    async with sites() as (leader, far, _), fake_node(lambda *_: welcome("staging")) as other:
        leader.address = other
        async with quorate.connect(far.address, cluster="mock", deadline=30) as db:
            await db.put("a", "1")
        assert "put" in far.requests
