"""A client stays with its cluster, although one of its addresses leads to another."""

import asyncio
import contextlib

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


def refusal_of(cluster, code):
    return {"error": {**error(code)["error"], "cluster": cluster}}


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
async def test_a_refusal_by_another_cluster_ends_neither_session_nor_call(code):
    refusals = 0
    is_away = False
    sessions = []

    def own(operation, arguments):
        if is_away and refusals < 2:
            return error("no_leader")
        if operation == "hello":
            if arguments["session"] != 0:
                sessions.append(arguments["session"])
            return welcome("prod")
        return None

    def other(*_):
        nonlocal refusals
        if not is_away:
            return error("no_leader")
        refusals += 1
        return refusal_of("staging", code)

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


def node_of(cluster, tokens, is_ready=lambda: True):
    """A mock that accepts these tokens."""

    def answer(operation, arguments):
        if not is_ready():
            return refusal_of(cluster, "no_leader")
        if operation != "hello":
            return None
        is_known = arguments["token"] in tokens
        return welcome(cluster) if is_known else refusal_of(cluster, "unauthenticated")

    return fake_node(answer)


@contextlib.asynccontextmanager
async def before_failover(tokens, token):
    """Yield a client that has heard only from the first node, and a function to stop that node."""

    async def fail_over():
        nonlocal is_over
        is_over = True
        await first.aclose()

    is_over = False
    async with contextlib.AsyncExitStack() as rest, contextlib.AsyncExitStack() as first:
        addresses = [await first.enter_async_context(node_of("prod", tokens))]
        for _ in range(2):
            node = node_of("prod", tokens, lambda: is_over)
            addresses.append(await rest.enter_async_context(node))
        db = quorate.connect(addresses, cluster="prod", token=token, relay=False, deadline=20)
        yield await rest.enter_async_context(db), fail_over


async def test_a_revoked_token_is_refused_after_a_failover():
    tokens = {"good"}
    async with before_failover(tokens, "good") as (db, fail_over):
        tokens.clear()
        await fail_over()
        with pytest.raises(quorate.NotExecuted) as refusal:
            await db.call("get", {"key": b"a"})
        assert refusal.value.code == "unauthenticated"


async def test_a_working_token_is_kept_if_nodes_refuse_the_new_one_after_a_failover():
    token = "good"
    async with before_failover({"good"}, lambda: token) as (db, fail_over):
        token = "wrong"
        await fail_over()
        await db.call("get", {"key": b"a"})


async def test_a_refusal_of_another_cluster_does_not_hide_the_named_one():
    async with node_of("staging", set()) as wrong, node_of("prod", {"good"}) as own:
        async with quorate.connect([wrong, own], cluster="prod", token="good", deadline=20) as db:
            await db.call("put", {"key": b"a", "value": b"1"})
        with pytest.raises(quorate.NotExecuted) as refusal:
            await quorate.connect([wrong, own], cluster="prod", token="wrong", deadline=20)
        assert refusal.value.code == "unauthenticated"


@contextlib.asynccontextmanager
async def twins():
    """Yield a follower, and the node of another store that answers at its leader's address."""
    async with sites() as (twin, _, given):
        twin.delay = 0
        twin.store = 2
        given.store = 1
        given.relays = "unreachable"
        yield given, twin


@pytest.mark.parametrize("learn_members", [True, False])
@pytest.mark.parametrize("has_led", [False, True])
async def test_a_redirect_does_not_lead_to_another_store(learn_members, has_led):
    async with twins() as (given, twin):
        given.leader = given if has_led else twin
        async with quorate.connect(given.address, learn_members=learn_members) as db:
            given.leader = twin
            await db.put("a", "1")
        assert "hello" in twin.requests
        assert set(twin.requests) <= {"hello", "bye"}


@pytest.mark.parametrize(("store", "reason"), [(1, "another store"), (0, "confirms")])
async def test_a_client_that_cannot_be_relayed_says_why_it_avoids_the_leader(store, reason):
    async with twins() as (given, _):
        given.store = store
        with pytest.raises(quorate.NotExecuted, match=reason):
            await quorate.connect(given.address, relay=False, deadline=3)


async def test_a_follower_vouches_for_its_leader():
    async with twins() as (given, leader):
        leader.store = given.store
        async with quorate.connect(given.address, relay=False) as db:
            await db.put("a", "1")
        assert "put" in leader.requests
