"""Nothing keeps a client at its old token for long, unless the new one is refused."""

import pytest
from manual_node import cancelled, manual_node, until

import quorate
from quorate import rotation


@pytest.fixture(autouse=True)
def _timing(monkeypatch):
    monkeypatch.setattr(rotation, "TOKEN_SECONDS", 0.02)
    monkeypatch.setattr(rotation, "RETRY_SECONDS", 0.02)
    monkeypatch.setattr(rotation, "RESOLVE_SECONDS", 600)


def tokens(node, with_session=True):
    hellos = [request.hello for request in node.all("hello")]
    return [hello["token"] for hello in hellos if (hello["session"] != 0) == with_session]


async def test_housekeeping_and_late_results_do_not_keep_the_old_token():
    token = "old"
    async with manual_node("put") as node, quorate.connect(node.address, token=lambda: token) as db:
        await (await cancelled(node, db.lock("a").acquire())).refuse("internal")
        await (await cancelled(node, db.put("a", ""))).succeed(revision=5)
        token = "new"
        await until(lambda: "new" in tokens(node))
        assert (await db.status())["token"] == "new"
        assert (await db.resolve(*db.unresolved()))["revision"] == 5


async def test_an_unknown_write_keeps_the_old_token_for_a_limited_time(monkeypatch):
    token = "old"
    async with manual_node("put") as node, quorate.connect(node.address, token=lambda: token) as db:
        await (await cancelled(node, db.put("a", ""))).refuse("internal")
        token = "new"
        await until(lambda: tokens(node, with_session=False))
        for _ in range(20):
            assert (await db.status())["token"] == "old"
        monkeypatch.setattr(rotation, "RESOLVE_SECONDS", 0.1)
        await until(lambda: "new" in tokens(node))


async def test_a_refused_token_is_tried_again_without_disturbing_the_session(caplog):
    token = "old"
    async with manual_node() as node, quorate.connect(node.address, token=lambda: token):
        node.refused_tokens = {"new"}
        token = "new"
        await until(lambda: len(tokens(node, with_session=False)) >= 3)
        assert tokens(node) == ["old"]
        await node.requests[0].socket.close()
        await until(lambda: tokens(node) == ["old", "old"])
        node.refused_tokens.clear()
        await until(lambda: "new" in tokens(node))
    assert caplog.text.count("the new token was refused") == 1
