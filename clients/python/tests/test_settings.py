"""Settings from the environment, and credentials that change while a program runs."""

import asyncio
import hashlib
import logging
import subprocess
from pathlib import Path

import pytest
from support import fake_node

import quorate
from quorate import rotation, sync, testing


def command(cluster, *words):
    return subprocess.check_output([testing.binary(), *words], cwd=cluster._folder.name, text=True)


@pytest.fixture
def cluster():
    with testing.Cluster() as cluster:
        yield cluster


@pytest.fixture
def admin(cluster):
    with sync.connect(cluster.endpoints, token=command(cluster, "auth", "init")) as admin:
        for name in ("old", "new"):
            digest = hashlib.sha256(f"{name}-secret".encode()).digest()
            grant = {"name": name, "hash": digest, "role": "writer", "prefixes": [b"a", b"lock/"]}
            admin.call("token_create", grant)
        yield admin


async def test_the_environment_counts_only_without_endpoints(monkeypatch, tmp_path):
    tokens = []

    def answer(name, arguments):
        if name == "hello":
            tokens.append(arguments["token"])

    (tmp_path / "token").write_text("\ufeffsecret\r\n")
    async with fake_node(answer) as address:
        monkeypatch.setenv("QUORATE_ENDPOINTS", f"{address} {address},")
        monkeypatch.setenv("QUORATE_TOKEN_FILE", str(tmp_path / "token"))
        monkeypatch.setenv("QUORATE_CA", "")
        async with quorate.connect(), quorate.connect(token="own"), quorate.connect(address):
            assert tokens == ["secret", "own", None]
    (tmp_path / "token").write_text("")
    with pytest.raises(ValueError, match="token file"):
        quorate.connect()
    monkeypatch.setenv("QUORATE_ENDPOINTS", "127.0.0.1")
    with pytest.raises(ValueError, match="QUORATE_ENDPOINTS"):
        quorate.connect()


async def test_calls_watches_and_locks_outlive_a_revoked_token(cluster, admin, tmp_path):
    file = tmp_path / "token"
    file.write_text("old-secret")
    async with quorate.connect(cluster.endpoints, token_file=file) as db, db.lock("a") as lock:
        changes = db.watch("a")
        assert await db.put("a", "1", ttl=600) == (await anext(changes)).revision
        file.write_text("new-secret")
        admin.call("token_revoke", {"name": "old"})
        assert (await db.get("a")).text == "1"
        await lock.transaction(quorate.Txn().increment("a"))
        assert (await anext(changes)).value == b"2"


async def test_each_write_after_a_revocation_is_refused(cluster, admin):
    async with quorate.connect(cluster.endpoints, token="old-secret") as db:
        await db.put("a", "1")
        admin.call("token_revoke", {"name": "old"})
        for _ in range(3):
            with pytest.raises(quorate.NotExecuted, match="unauthenticated"):
                await db.put("a", "2")


def test_each_blocking_write_after_a_revocation_is_refused(cluster, admin):
    with sync.connect(cluster.endpoints, token="old-secret") as db:
        db.put("a", "1")
        admin.call("token_revoke", {"name": "old"})
        for _ in range(3):
            with pytest.raises(quorate.NotExecuted, match="unauthenticated"):
                db.put("a", "2")


async def test_a_token_changes_under_load_without_unknown_writes(cluster, admin, monkeypatch):
    monkeypatch.setattr(rotation, "TOKEN_SECONDS", 0.02)
    token = "old-secret"
    async with quorate.connect(cluster.endpoints, token=lambda: token) as db:
        first_session = db._session.number
        token = "new-secret"
        sums = []
        while db._session.number == first_session:
            sums += await asyncio.gather(*[db.increment("a") for _ in range(2_000)])
        admin.call("token_revoke", {"name": "old"})
        sums.append(await db.increment("a"))
        assert sums == list(range(1, len(sums) + 1))


async def test_a_wrong_new_token_is_logged_and_the_old_one_kept(cluster, admin, caplog):
    token = "old-secret"
    async with quorate.connect(cluster.endpoints, token=lambda: token) as db:
        token = "mistyped"
        while "the new token was refused" not in caplog.text:
            await db.increment("a")
        changes = db.watch("a")
        assert await db.put("a", "") == (await anext(changes)).revision


def test_a_client_certificate(cluster):
    folder = cluster._folder.name
    cluster.kill(1)
    for words in (["init"], ["node", "1"], ["client", "app"]):
        command(cluster, "certs", *words)
    flags = ["--set", "tls.mode=require", "--set", "tls.client_certificates=true"]
    cluster._processes[1] = testing._spawn(folder, 1, flags)
    ca = f"{folder}/certs/ca.pem"
    [cert] = Path(folder).glob("certs/*app*.pem")
    with sync.connect(cluster.endpoints, ca=ca, cert=cert, deadline=30) as db:
        assert db.increment("a") == 1
    with pytest.raises(quorate.NotExecuted, match="cert"):
        sync.connect(cluster.endpoints, ca=ca, deadline=4)


def test_an_outage_is_logged_once_and_is_not_taken_for_a_held_lock(cluster, caplog):
    caplog.set_level(logging.INFO, "quorate")
    with sync.connect(cluster.endpoints) as db:
        cluster.kill(1)
        with pytest.raises(quorate.NotExecuted, match="unreachable"):
            db.within(1).lock("a").try_acquire()
        cluster.start()
    assert f"reconnecting: {cluster.endpoints}: " in caplog.text
    assert caplog.text.count("Connect call failed") == 1
