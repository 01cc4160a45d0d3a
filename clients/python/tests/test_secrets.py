"""A token is encrypted when that was asked for, and is never printed."""

import asyncio
import hashlib
import logging
import subprocess

import pytest
from support import fake_node

import quorate
from quorate import sync, testing

TOKEN = "qt_" + "5e" * 32


@pytest.mark.parametrize("scheme", ["wss", "HTTPS"])
async def test_an_encrypted_scheme_never_sends_in_the_clear(scheme):
    names = []
    async with fake_node(lambda name, _: names.append(name)) as address:
        with pytest.raises(quorate.NotExecuted):
            await quorate.connect(iter([address, f"{scheme}://{address}"]), deadline=0.5)
    assert names == []


def test_an_empty_ca_is_refused():
    with pytest.raises(ValueError, match="`ca` is empty"):
        quorate.connect(ca="")


def test_tls_with_the_systems_cas_and_with_a_renewed_ca(monkeypatch):
    with testing.Cluster() as cluster:
        folder = cluster._folder.name
        ca = f"{folder}/certs/ca.pem"

        def restart_with_certificates(*flags):
            cluster.kill(1)
            for words in (["init"], ["node", "1"]):
                subprocess.run([testing.binary(), "certs", *words, *flags], cwd=folder, check=True)
            cluster._processes[1] = testing._spawn(folder, 1, ["--set", "tls.mode=require"])

        restart_with_certificates()
        with sync.connect(cluster.endpoints, ca=ca, deadline=30) as db:
            restart_with_certificates("--renew")
            db.put("a", "1")
        with pytest.raises(quorate.NotExecuted, match="certificate verify failed"):
            sync.connect(f"wss://{cluster.endpoints}", deadline=4)
        monkeypatch.setenv("SSL_CERT_FILE", ca)
        with sync.connect(f"wss://{cluster.endpoints}") as db:
            assert next(db.follow("a")).value == b"1"


@pytest.mark.parametrize(
    "arguments",
    [
        {"endpoints": TOKEN},
        {"endpoints": "ann:5e5e@localhost"},
        {"endpoints": "wss://ann:5e5e@localhost:port"},
        {"endpoints": "localhost?token=5e5e"},
        {"ca": TOKEN},
        {"ca": "-----BEGIN PRIVATE KEY-----\n5e5e"},
        {"token": TOKEN.encode()},
    ],
)
def test_a_secret_in_the_wrong_place_is_not_repeated(arguments):
    with pytest.raises((ValueError, TypeError, OSError)) as raised:
        quorate.connect(**arguments)
    assert "5e5e" not in f"{raised.value} {raised.value!r}"


async def test_a_token_is_not_printed_or_logged(caplog):
    caplog.set_level(logging.INFO, "websockets.server")
    caplog.set_level(logging.DEBUG)
    tokens = []
    node = fake_node(lambda _, arguments: tokens.append(arguments.get("token")))
    async with node as address, quorate.connect(address, token=TOKEN + "\n") as db:
        printed = f"{db} {vars(db)} {vars(db._session)} {caplog.text}"
    assert "5e5e5e5e" not in printed
    assert "BINARY" not in printed, "frames are logged, and one of them has the token"
    assert tokens[0] == TOKEN


async def test_a_token_that_the_other_side_repeats_is_hidden():
    def answer(_, arguments):
        return {"error": {"code": "unauthenticated", "message": f"bad: {arguments['token']}"}}

    async with fake_node(answer) as address:
        with pytest.raises(quorate.NotExecuted, match=r"bad: <hidden>$"):
            await quorate.connect(address, token="homemade")


async def test_a_revoked_token_ends_its_watches_and_its_waits():
    def quorate_command(*words):
        command = [testing.binary(), *words]
        return subprocess.check_output(command, cwd=cluster._folder.name, text=True)

    with testing.Cluster() as cluster:
        root = quorate_command("auth", "init")
        async with quorate.connect(cluster.endpoints, token=root) as admin, admin.lock("a"):
            digest = hashlib.sha256(TOKEN.encode()).digest()
            grant = {"name": "app", "hash": digest, "role": "writer", "prefixes": [b"lock/a/"]}
            await admin.call("token_create", grant)
            async with quorate.connect(cluster.endpoints, token=TOKEN) as db:
                changes = db.follow("lock/a/")
                await anext(changes)
                with pytest.raises(quorate.NotExecuted, match="permission_denied"):
                    await anext(db.watch(key="other"))
                waiter = asyncio.create_task(db.lock("a", ttl=600).acquire())
                await anext(changes)
                await admin.call("token_revoke", {"name": "app"})
                for waiting in (waiter, anext(changes)):
                    with pytest.raises(quorate.NotExecuted, match="unauthenticated"):
                        await waiting
