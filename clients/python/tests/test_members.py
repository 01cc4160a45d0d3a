"""A client outlives the nodes that it was given, and learned addresses do no harm."""

import asyncio
import contextlib
import signal
import types

import pytest
from support import error, fake_node

import quorate
from quorate import scout, sync, testing
from quorate.address_book import AddressBook


@pytest.fixture(scope="module")
def three():
    with testing.Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def leader(three):
    """The number and the address of the leader, which names no other node to its clients."""
    three.start()
    with sync.connect(three.endpoints, relay=False, deadline=30) as db:
        number = db.status()["node"]
    return number, three.endpoints.split(",")[number - 1]


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
async def test_writes_watches_and_stale_reads_outlive_the_given_node(three, leader, fault):
    number, address = leader
    key = f"outlive {fault}"
    async with quorate.connect(address, deadline=30) as db, db.watch(key=key) as changes:
        await db.increment(key)
        three._processes[number].send_signal(fault)
        try:
            assert (await db.get(key, consistency="stale")).text == "1"
            assert await asyncio.gather(*[db.increment(key) for _ in range(9)]) == [*range(2, 11)]
            assert [int((await anext(changes)).value) for _ in range(10)] == [*range(1, 11)]
        finally:
            three.kill(number)


def test_a_client_may_keep_to_its_list(three, leader):
    number, address = leader
    learning = sync.connect(address, deadline=30)
    with learning, sync.connect(address, learn_members=False) as keeping:
        three.kill(number)
        learning.put("a", "1")
        with pytest.raises(quorate.NotExecuted, match="unreachable"):
            keeping.within(1).get("a")


class Node:
    """A mock that records what it is asked. Once `is_down`, it has no leader."""

    def __init__(self, cluster="prod", store=1, members=None):
        self.members = members
        self.is_down = False
        self.refusal = None
        self.asked = []
        self._welcome = {"session": 7, "limits": {}, "cluster": cluster, "store": store}

    def answer(self, name, arguments):
        self.asked.append("look" if arguments.get("session") == 0 else name)
        if self.is_down or self.refusal:
            about = {field: self._welcome[field] for field in ("cluster", "store")}
            return {"error": {**error(self.refusal or "no_leader")["error"], **about}}
        if name == "hello":
            return {"ok": {**self._welcome, "members": self.members}}
        rows = [{"client": address} for address in self.members or ()]
        return {"ok": {"members": rows, "revision": 1}}


@contextlib.asynccontextmanager
async def serving(*nodes):
    async with contextlib.AsyncExitStack() as stack:
        yield [await stack.enter_async_context(fake_node(node.answer)) for node in nodes]


async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)


async def test_a_member_is_asked_only_after_the_list_has_failed():
    given = Node()
    member = Node()
    async with serving(given, member) as addresses:
        given.members = addresses
        async with quorate.connect(addresses[0]) as db:
            await db.put("a", "1")
            assert (member.asked, "members" in given.asked) == ([], False)
            given.is_down = True
            await db.put("a", "2")
            assert "put" in member.asked


async def test_a_member_that_joins_is_learned_and_one_that_leaves_is_forgotten(monkeypatch):
    monkeypatch.setattr(scout, "REFRESH_SECONDS", 0.05)
    given, left, joined = nodes = [Node(), Node(), Node()]
    async with serving(*nodes) as addresses:
        given.members = addresses[:2]
        async with quorate.connect(addresses[0]) as db:
            given.members = addresses[::2]
            given.asked.clear()
            await until(lambda: given.asked.count("members") > 1)
            given.is_down = True
            await db.put("a", "1")
            assert (left.asked, "put" in joined.asked) == ([], True)


@pytest.mark.parametrize("kind", ["other name", "other store", "refusing"])
async def test_a_stranger_at_a_learned_address_gets_no_call_and_ends_none(kind):
    given = Node()
    stranger = Node(cluster="staging") if kind == "other name" else Node(store=2)
    stranger.refusal = "unauthenticated" if kind == "refusing" else None
    async with serving(given, stranger) as addresses:
        given.members = addresses
        stranger.members = addresses[1:]
        async with quorate.connect(addresses[0], deadline=30) as db:
            given.is_down = True
            write = asyncio.create_task(db.put("a", "1"))
            await until(lambda: len(stranger.asked) > 1 or write.done())
            given.is_down = False
            await write
            assert set(stranger.asked) == {"look"}


async def test_a_silent_learned_address_does_not_delay_the_return_to_the_list():
    given = Node()
    waiting = []
    async with (
        await asyncio.start_server(lambda *streams: waiting.append(streams), "127.0.0.1") as hole,
        serving(given) as [address],
    ):
        given.members = [f"127.0.0.1:{hole.sockets[0].getsockname()[1]}"]
        async with quorate.connect(address) as db:
            given.is_down = True
            write = asyncio.create_task(db.put("a", "1"))
            await until(lambda: waiting)
            given.is_down = False
            await write
            reader, writer = waiting[0]
            await reader.readuntil(b"\r\n\r\n")
            assert not reader.at_eof(), "the client has waited for that dial to end"
        for _, writer in waiting:
            writer.close()


REMOTE = ["db2:1", "10.0.0.2:1", "[fd00::2]:1"]
LOOPBACK = ["127.0.0.2:1", "LocalHost:1", "[::1]:1", "[::ffff:127.0.0.1]:1"]
USELESS = ["0.0.0.0:1", "[::]:1", "", "db3", "db3:1/path", "user@db3:1", None]


@pytest.mark.parametrize(
    ("reached", "expected"),
    [("db1:1", REMOTE), ("127.0.0.1:1", REMOTE + LOOPBACK), ("a:b@[::1]:2/c", REMOTE + LOOPBACK)],
)
def test_addresses_that_cannot_mean_the_member_are_ignored(reached, expected):
    book = AddressBook([reached])
    book.update(types.SimpleNamespace(address=reached, store=1), REMOTE + USELESS + LOOPBACK)
    assert book.spare() == expected
