"""What TLS, tokens and logins add to a get, and what a new connection costs."""

import base64
import json
import time
from functools import partial
from pathlib import Path

from generators import VALUE, number_in, run_h2load
from results import Cost
from stores import output
from width.drivers import js
from width.meter import expect
from width.rows import ONE, TASKS, Fixture, rows
from width.target import Target, under

GETS, CONNECTIONS = (1000, 10_000), (20, 200)


def certificates(folder: Path) -> list[str]:
    """Makes a CA, and the node's certificate."""
    new = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec"]
    new += ["-pkeyopt", "ec_paramgen_curve:P-256"]
    ca, ca_key, pem, key = (folder / it for it in ("ca.pem", "ca.key", "node.pem", "node.key"))
    output(*new, "-subj", "/CN=ca", "-out", ca, "-keyout", ca_key)
    new += ["-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost"]
    new += ["-addext", "basicConstraints=CA:FALSE"]
    output(*new, "-subj", "/CN=node", "-out", pem, "-keyout", key, "-CA", ca, "-CAkey", ca_key)
    return [f"--cert-file={pem}", f"--key-file={key}"]


def jwt_keys(folder: Path) -> list[str]:
    """Makes the keys that sign and check JWTs."""
    private, public = folder / "jwt.key", folder / "jwt.pub"
    output("openssl", "genrsa", "-out", private, 2048)
    output("openssl", "rsa", "-in", private, "-pubout", "-out", public)
    return [f"--auth-token=jwt,pub-key={public},priv-key={private},sign-method=RS256,ttl=1h"]


def log_in(target: Target) -> str:
    """Exchanges the password of the user `app` for a token."""
    return str(target.json("auth/authenticate", name="app", password="secret")["token"])


def with_password(target: Target) -> str:
    """Turns on etcd's logins."""
    for name in ("root", "app"):
        target.json("auth/user/add", name=name, password="secret")
        target.json("auth/role/add", name=name)
        target.json("auth/user/grant", user=name, role=name)
    target.json("auth/role/grant", name="app", perm={"permType": "READWRITE", **under(b"k")})
    target.json("auth/enable")
    return log_in(target)


def with_token(target: Target) -> str:
    """Turns on Quorate's own tokens. etcd has only its logins."""
    if not target.is_quorate:
        return with_password(target)
    target.command("auth init --out root")
    rights = "--role writer --partial-prefix k"
    target.command(f"--token-file root token create app --out app {rights}")
    return (target.folder / "app").read_text().strip()


def with_jwt(target: Target) -> str:
    """Returns a JWT. etcd's login gives one, but Quorate checks only those that others sign."""
    token = with_password(target)
    if not target.is_quorate:
        return token

    def encoded(data: bytes) -> bytes:
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    parts = ({"alg": "RS256", "typ": "JWT"}, {"username": "app", "exp": int(time.time()) + 3600})
    signed = b".".join(encoded(json.dumps(part).encode()) for part in parts)
    key = " ".join(target.node.command).partition("priv-key=")[2].partition(",")[0]
    signature = target.run("openssl", "dgst", "-sha256", "-sign", key, stdin=signed)
    return (signed + b"." + encoded(signature)).decode()


def grpc_gets(target: Target, size: int, is_connecting: bool = False) -> Cost:
    """Gets a key with h2load: on four connections, or on a new one each time."""
    token = [f"--header=token: {target.token}"] if target.token else []
    run_h2load(target.node, "put", "--requests=1", *token)
    shape = [f"--clients={size if is_connecting else min(4, size)}", "--max-concurrent-streams=16"]
    with target.command_meter(size) as meter:
        report = run_h2load(target.node, "get", f"--requests={size}", *shape, *token)
    # h2load ignores gRPC's status.
    expect(number_in(report, r"\((\d+)\) data") > size * len(VALUE))
    return meter.cost


def logins(target: Target, size: int) -> Cost:
    """Logs in `size` times."""
    return target.meter(size).once(lambda: expect(all(log_in(target) for _ in range(size))))


def cli_gets(target: Target, size: int) -> Cost:
    """Runs `size` commands, each of which connects and gets a key."""
    target.command("put key", stdin=target.value)
    with target.command_meter(size) as meter:
        for _ in range(size):
            expect(target.value in target.command("get key"))
    return meter.cost


async def python_connect(target: Target, size: int) -> Cost:
    """Opens `size` clients, one after another, each for one get."""
    with target.meter(size) as meter:
        for _ in range(size):
            async with target.python() as db:
                expect(await db.get(b"absent"), None)
    return meter.cost


TLS = Fixture(flags=certificates)
PASSWORD, TOKEN = Fixture(log_in=with_password), Fixture(log_in=with_token)
JWT = Fixture(flags=jwt_keys, log_in=with_jwt)

ROWS = [
    *rows(TLS, GETS, "get", {"secure.tls.grpc": grpc_gets}),
    *rows(TLS, TASKS, "get", {"secure.tls.js": js("access", "get", False)}),
    *rows(TOKEN, GETS, "get", {"secure.token.grpc": grpc_gets}),
    *rows(TOKEN, TASKS, "get", {"secure.token.js": js("access", "get", False)}),
    *rows(JWT, GETS, "get", {"secure.jwt.grpc": grpc_gets}),
    *rows(PASSWORD, GETS, "get", {"secure.password.grpc": grpc_gets}),
    *rows(PASSWORD, (1, 10), "login", {"secure.login.json": logins}),
    *rows(ONE, CONNECTIONS, "connection", {
        "connect.plain.grpc": partial(grpc_gets, is_connecting=True),
        "connect.plain.python": python_connect,
        "connect.plain.js": js("connect"),
    }),
    *rows(TLS, CONNECTIONS, "connection", {
        "connect.tls.grpc": partial(grpc_gets, is_connecting=True),
        "connect.tls.js": js("connect"),
    }),
    *rows(ONE, (2, 20), "command", {"connect.plain.cli": cli_gets}),
    *rows(TLS, (2, 20), "command", {"connect.tls.cli": cli_gets}),
]  # fmt: skip
