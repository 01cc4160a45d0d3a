"""Logins by JWTs that PyJWT signs."""

import asyncio
import contextlib
import datetime
import hmac
import json
import subprocess
import tempfile
import time
from pathlib import Path

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.utils import base64url_encode

import quorate
from quorate import sync, testing

RSA = rsa.generate_private_key(65_537, 2_048)
P256 = ec.generate_private_key(ec.SECP256R1())
KEYS = {
    **dict.fromkeys(["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"], RSA),
    "ES256": P256,
    "ES384": ec.generate_private_key(ec.SECP384R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate(),
}


def pem(key, form=PublicFormat.SubjectPublicKeyInfo):
    return key.public_key().public_bytes(Encoding.PEM, form).decode()


def jwk(key, algorithm, **more):
    return jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True) | more


def certificate(key):
    name = x509.Name.from_rfc4514_string("CN=issuer")
    day = datetime.datetime(2020, 1, 1, tzinfo=datetime.timezone.utc)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


def sign(key=RSA, algorithm="RS256", kid=None, **changes):
    claims = {"iss": "issuer", "aud": "quorate", "sub": "app", "exp": time.time() + 3_600}
    return jwt.encode(claims | changes, key, algorithm, {"kid": kid} if kid else None)


def project(file, content):
    """Replace a file as a kubelet does: another link is renamed over it."""
    folder = Path(tempfile.mkdtemp(dir=file.parent))
    (folder / "content").write_text(content)
    (folder / "link").symlink_to(folder / "content")
    (folder / "link").replace(file)


class Node:
    """A node with the token `app`."""

    def __init__(self, cluster, keys):
        self.cluster = cluster
        self.keys = keys
        for line in ("auth init --out root", "--token-file root token create app --role writer"):
            subprocess.check_output([testing.binary(), *line.split()], cwd=cluster._folder.name)

    def refusal(self, token):
        try:
            with sync.connect(self.cluster.endpoints, token=token) as db:
                db.put("a", "")
        except quorate.NotExecuted as error:
            return f"{error.code}: {error}"
        return None

    def use(self, content):
        reloads = self.cluster.log(1).count("jwt.keys reloaded")
        project(self.keys, content)
        end = time.monotonic() + 30
        while self.cluster.log(1).count("jwt.keys reloaded") == reloads:
            assert time.monotonic() < end, self.cluster.log(1)
            time.sleep(0.02)


@pytest.fixture
def node(tmp_path):
    keys = tmp_path / "keys"
    project(keys, pem(RSA))
    section = f'[jwt]\nkeys = "{keys}"\nissuer = "issuer"\naudience = "quorate"\nnames = ["*=*"]\n'
    with testing.Cluster(more=f"[storage]\npreallocate_bytes = 1_048_576\n{section}") as cluster:
        yield Node(cluster, keys)


async def test_a_file_may_hold_a_jwt_as_long_as_those_of_entra_id(node, tmp_path):
    token = sign(groups=[f"{group:036}" for group in range(290)])
    assert len(token) > 15_000
    project(tmp_path / "long", token)
    async with await quorate.connect(node.cluster.endpoints, token_file=tmp_path / "long") as db:
        await db.put("a", "1")
        assert (await db.get("a")).value == b"1"


def test_valid_expired_for_another_audience_and_across_a_change_of_keys(node):
    old, new = sign(kid="old"), sign(P256, "ES256", kid="new")
    assert node.refusal(old) is None
    assert "has expired" in node.refusal(sign(exp=time.time() - 1))
    assert "audience" in node.refusal(sign(aud="vault"))
    assert node.refusal(new).startswith("unauthenticated")
    both = [jwk(RSA, "RS256", kid="old"), jwk(P256, "ES256", kid="new")]
    node.use(json.dumps({"keys": both}))
    assert [node.refusal(old), node.refusal(new)] == [None, None]
    assert "key is not in jwt.keys" in node.refusal(sign(kid="third"))
    node.use(json.dumps({"keys": both[1:]}))
    assert "key is not in jwt.keys" in node.refusal(old)
    assert node.refusal(new) is None


def test_every_algorithm_works_with_the_key_that_names_it(node):
    keys = [jwk(key, name, alg=name, kid=name) for name, key in KEYS.items()]
    node.use(json.dumps({"keys": [{"kty": "RSA", "use": "enc"}, *keys]}))
    assert "key 1 is left out" in node.cluster.log(1)
    for name, key in KEYS.items():
        assert node.refusal(sign(key, name, kid=name)) is None, name
    assert "algorithm" in node.refusal(sign(RSA, "PS256", kid="RS256"))


def test_pem_may_have_several_keys_and_certificates(node):
    node.use(
        pem(RSA, PublicFormat.PKCS1) + certificate(P256) + pem(KEYS["ES384"]) + pem(KEYS["EdDSA"])
    )
    for name in ("RS256", "ES256", "ES384", "EdDSA"):
        assert node.refusal(sign(KEYS[name], name, kid="any")) is None, name
    assert "algorithm" in node.refusal(sign(RSA, "RS512"))


def test_the_mistakes_of_rfc_8725_that_concern_rsa_and_ecdsa(node):
    def forged(algorithm, signature_of):
        header = base64url_encode(json.dumps({"alg": algorithm}).encode())
        message = header + b"." + sign().split(".")[1].encode()
        return (message + b"." + base64url_encode(signature_of(message))).decode()

    # Section 2.1: the public key is used as a shared secret.
    as_secret = forged("HS256", lambda message: hmac.digest(pem(RSA).encode(), message, "sha256"))
    assert "algorithm" in node.refusal(as_secret)
    assert "algorithm" in node.refusal(sign(None, "none"))

    # Sections 2.2 and 2.5: a weak key, and a point that is not on its curve.
    weak = rsa.generate_private_key(65_537, 1_024)
    point = jwk(P256, "ES256")
    node.use(json.dumps({"keys": [jwk(weak, "RS256"), point | {"y": point["x"]}]}))
    assert "needs 2048 to 8192 bits" in node.cluster.log(1)
    by_weak = forged(
        "RS256", lambda message: jwt.get_algorithm_by_name("RS256").sign(message, weak)
    )
    assert "algorithm" in node.refusal(by_weak)
    assert "signature" in node.refusal(sign(P256, "ES256"))

    node.use(pem(P256))
    assert "signature" in node.refusal(forged("ES256", lambda _: bytes(64)))
    in_der = forged("ES256", lambda message: P256.sign(message, ec.ECDSA(hashes.SHA256())))
    assert "signature" in node.refusal(in_der)


async def test_watches_and_locks_go_on_only_if_the_jwt_is_replaced(node, tmp_path):
    first = sign(exp=time.time() + 10, padding="x" * 500)
    file = tmp_path / "token"
    project(file, first)
    endpoints = node.cluster.endpoints
    is_held = asyncio.Event()

    async def hold(db):
        async with db.lock("lost", ttl=6):
            is_held.set()
            await asyncio.Event().wait()

    async with contextlib.AsyncExitStack() as stack:
        renewed = await stack.enter_async_context(quorate.connect(endpoints, token_file=file))
        stale = await stack.enter_async_context(quorate.connect(endpoints, token=first))
        lock = await stack.enter_async_context(renewed.lock("kept", ttl=6))
        holder = asyncio.create_task(hold(stale))
        await is_held.wait()
        changes, stale_changes = renewed.watch("a"), stale.watch("b")
        await renewed.put("a", "1")
        assert (await anext(changes)).value == b"1"
        await stale.put("b", "1")
        assert (await anext(stale_changes)).value == b"1"
        project(file, sign())

        with pytest.raises(quorate.NotExecuted, match="the JWT has expired"):
            await anext(stale_changes)
        with pytest.raises(quorate.Lost):
            await holder
        async with renewed.lock("lost"):
            await lock.transaction(quorate.Txn().increment("a"))
        assert (await anext(changes)).value == b"2"


def test_a_jwt_in_place_of_its_file_is_not_shown():
    with pytest.raises(OSError, match="token file") as failed:
        quorate.connect("127.0.0.1:1", token_file=sign())
    assert "eyJ" not in str(failed.value)
