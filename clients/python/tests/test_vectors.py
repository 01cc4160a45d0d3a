"""The client encodes and decodes frames exactly as the node does."""

import json
from pathlib import Path

import msgpack
import pytest

from quorate import wire
from quorate.errors import outcome
from quorate.route import Route, addresses

ROWS = json.loads(Path(__file__).parents[2].joinpath("vectors.json").read_text())


def from_json(value):
    """Convert a vector's JSON to Python values."""
    if isinstance(value, list):
        return [from_json(item) for item in value]
    if not isinstance(value, dict):
        return value
    if value.keys() == {"bytes"}:
        return bytes.fromhex(value["bytes"])
    if value.keys() == {"integer"}:
        return int(value["integer"])
    return {name: from_json(item) for name, item in value.items()}


def test_there_are_enough():
    assert len(ROWS) >= 150


@pytest.mark.parametrize("row", [row for row in ROWS if row["kind"] == "request"])
def test_a_request_has_the_same_bytes(row):
    number, op, *acked = from_json(row["says"])
    [(name, arguments)] = op.items()
    assert wire.encode(number, name, arguments, *acked).hex() == row["hex"]


@pytest.mark.parametrize("row", [row for row in ROWS if row["kind"] == "reply"])
def test_a_reply_is_decoded_and_classified(row):
    frame = bytes.fromhex(row["hex"])
    [(number, result)] = wire.decode(frame)
    assert [number, result] == from_json(row["says"])
    assert wire.decode(frame + frame) == [(number, result)] * 2
    if "error" in result:
        assert outcome(result["error"]["code"]) == row["outcome"]


def test_a_code_of_a_later_version_means_an_unknown_outcome():
    assert outcome("of_tomorrow") == "unknown"


@pytest.mark.parametrize(
    "wrong", ["", "localhost", "a:0", "::1:7101", "a:70000", "a b:1", "http://", ["a:1", "b"]]
)
def test_an_invalid_address_is_refused_before_anything_is_dialled(wrong):
    with pytest.raises(ValueError, match="host:port"):
        addresses(wrong)


def test_a_url_without_a_port_has_that_of_its_scheme():
    urls = "https://db.example, ws://[::1]/below/, WSS://me:word@db, http://db:7/a"
    assert addresses(urls) == ["db.example:443", "[::1]:80/below", "me:word@db:443", "db:7/a"]


def test_each_address_is_tried_before_there_is_a_pause():
    route = Route(addresses(" a:1, ws://b:2/,"), None)
    assert (route.next(), route.pause(True), route.next()) == ("a:1", 0, "b:2")
    assert route.pause(True) > 0
    route.hint("c:3")
    assert (route.pause(False), route.next()) == (0, "c:3")
    route.hint("c:3")
    assert route.pause(False) > 0, "two nodes may name each other for as long as they elect one"


def test_the_key_after_a_prefix():
    assert wire.prefix_end(b"a/") == b"a0"
    assert wire.prefix_end(b"a\xff\xff") == b"b"
    assert wire.prefix_end(b"\xff") is None


def test_long_values_are_whole():
    long = bytes(70_000)
    _, op = msgpack.unpackb(wire.encode(1, "put", {"value": long}))
    assert op["put"]["value"] == long
