"""Encodes requests and decodes replies (docs/reference/protocol.md, sections 2 and 5)."""

from __future__ import annotations

import json
import operator
import os
from collections.abc import Callable
from dataclasses import dataclass, make_dataclass
from typing import Any, SupportsIndex, TypeAlias, TypedDict, TypeVar, cast
from uuid import UUID

import msgpack
import msgspec

Data: TypeAlias = str | bytes | bytearray | memoryview
"""A key or a value. Text is stored as UTF-8."""
Value: TypeAlias = Data | int
"""A value. An integer is stored in decimal, as `increment` does it."""
Name: TypeAlias = Data | int | UUID | os.PathLike[str]
"""The name of a lock, an election or a queue."""
Arguments: TypeAlias = dict[str, Any]
Result: TypeAlias = dict[str, Any]
Shape: TypeAlias = Callable[[memoryview], object]
"""Decodes a result into typed objects; see `shapes.py`."""
ShapeOf: TypeAlias = Callable[[int], Shape | None]
"""Gives the shape of the results for a request's id, if they have one."""
S = TypeVar("S", bound=msgspec.Struct)

MAX_MESSAGE_BYTES = 160 << 20
"""Enough for a transaction that reads two values of the largest size that nodes allow."""
SMALL_BYTES = 64 << 10
"""The largest message after which a packer or unpacker is kept. Their buffers never shrink."""

_idle_packers: list[Any] = []
"""A packer costs more to make than to use. Each is taken out while a thread uses it."""


class Composed(dict[str, Any]):
    """The arguments of a transaction that stands for another operation on one key."""

    def __init__(self, operation: str, key: bytes, arguments: Arguments) -> None:
        super().__init__(arguments)
        self.operation = operation
        self.key = key


class ProtocolError(Exception):
    """The other side does not speak the protocol. Its bytes may echo a token, so none is shown."""

    def __str__(self) -> str:
        return "the answer is not a Quorate reply: is this the client address of a node?"


def as_bytes(data: Data) -> bytes:
    """Return a key or a value as bytes. A mutable buffer is copied."""
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"keys and values must be text or bytes, not {type(data).__name__}")


def as_value(value: Value) -> bytes:
    """Return a value as bytes."""
    if isinstance(value, int) and not isinstance(value, bool):
        return b"%d" % value
    return as_bytes(cast("Data", value))


def as_number(name: str, number: int) -> int:
    """Check a lease's number or a revision, so that `None` cannot pass for 0, which means none."""
    if isinstance(number, bool) or not isinstance(number, SupportsIndex):
        raise TypeError(f"`{name}` must be an integer, not {type(number).__name__}")
    return operator.index(number)


def as_name(name: Name) -> str:
    """Return a name as text. Other objects are refused: processes may print them differently."""
    if isinstance(name, os.PathLike):
        return os.fsdecode(name)
    if isinstance(name, UUID):
        return str(name)
    if isinstance(name, (str, bytes, bytearray, memoryview, int)):
        return as_value(name).decode()
    raise TypeError(f"a name must be text or bytes, not {type(name).__name__}")


def pack(value: Any) -> bytes:
    """Encode a value as MessagePack."""
    try:
        packer = _idle_packers.pop()
    except IndexError:
        packer = msgpack.Packer(use_bin_type=True)
    packed: bytes = packer.pack(value)
    if len(packed) <= SMALL_BYTES:
        _idle_packers.append(packer)
    return packed


def key_in(op: bytes) -> bytes | None:
    """Return the `key` argument of an encoded operation, if it has one."""
    [arguments] = msgpack.unpackb(op, strict_map_key=False).values()
    key = arguments.get("key") if isinstance(arguments, dict) else None
    return as_bytes(key) if isinstance(key, (str, bytes)) else None


def request(number: int, op: bytes, acked: int = 0) -> bytes:
    """Encode a request whose operation is encoded already."""
    return b"\x93" + pack(number) + op + pack(acked) if acked else b"\x92" + pack(number) + op


def encode(number: int, name: str, arguments: Arguments, acked: int = 0) -> bytes:
    """Encode a request."""
    return request(number, pack({name: arguments}), acked)


def no_shape(_: int) -> None:
    """Decode the result of each request as plain dicts and lists."""


def decode(message: bytes, shape_of: ShapeOf = no_shape) -> list[tuple[int, Result]]:
    """Decode all replies of a message. Each has an id, and one of `ok`, `error` and `event`."""
    return _unpack(_unpacker(len(message)), message, shape_of)


class Decoder:
    """Decodes the messages of one connection with one unpacker. It is unusable after an error."""

    def __init__(self) -> None:
        self._unpacker = _unpacker(SMALL_BYTES)

    def decode(self, message: bytes, shape_of: ShapeOf) -> list[tuple[int, Result]]:
        """Decode all replies of a message."""
        if len(message) > SMALL_BYTES:
            return decode(message, shape_of)
        return _unpack(self._unpacker, message, shape_of)


def _unpacker(size: int) -> Any:
    # The buffer size also limits the lengths that arrays and maps may claim to have.
    return msgpack.Unpacker(raw=False, strict_map_key=False, max_buffer_size=size)


def _unpack(unpacker: Any, message: bytes, shape_of: ShapeOf) -> list[tuple[int, Result]]:
    """Only `msgpack` can find where a reply ends: `msgspec` takes one value at a time."""
    start = unpacker.tell()
    end = start + len(message)
    unpacker.feed(message)
    replies: list[tuple[int, Result]] = []
    try:
        while not replies or unpacker.tell() < end:
            length = unpacker.read_array_header()
            number = unpacker.unpack()
            if length < 2 or not isinstance(number, int):
                raise ProtocolError
            if shape := shape_of(number):
                at = unpacker.tell() - start
                unpacker.skip()
                result = shape(memoryview(message)[at : unpacker.tell() - start])
            else:
                result = unpacker.unpack()
            replies.append((number, _checked(result)))
            while length > 2:
                unpacker.skip()
                length -= 1
    except (msgpack.UnpackException, msgspec.DecodeError, ValueError, TypeError):
        raise ProtocolError from None
    return replies


def _checked(result: Any) -> Result:
    if isinstance(result, dict):
        if "error" in result:
            error = result["error"]
            if isinstance(error, dict) and error.keys() >= {"code", "message"}:
                return result
        elif isinstance(result.get("ok", result.get("event")), (dict, msgspec.Struct)):
            return result
    raise ProtocolError


def like_dataclass(struct: type[S]) -> type[S]:
    """Let `dataclasses.asdict`, `replace` and their users, such as FastAPI, handle a struct."""
    twin = make_dataclass(struct.__name__, struct.__annotations__.items(), frozen=True)
    for name in ("__dataclass_fields__", "__dataclass_params__"):
        setattr(struct, name, getattr(twin, name))
    return struct


@like_dataclass
class Entry(msgspec.Struct, frozen=True, gc=False):
    """A key and its value at one revision."""

    key: bytes
    value: bytes
    create_revision: int
    """The revision that created it."""
    mod_revision: int
    """The revision that wrote it last."""
    version: int
    """How many times it was written since it was created."""
    lease: int = 0
    """The lease that it belongs to, or 0."""

    @classmethod
    def of(cls, row: dict[str, Any]) -> Entry:
        """Make an entry from a reply. Fields of later versions are ignored."""
        return cls(
            row["key"],
            row["value"],
            row["create_revision"],
            row["mod_revision"],
            row["version"],
            row.get("lease", 0),
        )

    @property
    def text(self) -> str:
        """The value as text."""
        return self.value.decode()

    def json(self) -> Any:
        """Parse the value as JSON."""
        return json.loads(self.value)


def entry_or_none(row: dict[str, Any] | None) -> Entry | None:
    """Make an entry from a reply, if it has one."""
    return None if row is None else Entry.of(row)


def keys_of(
    key: Data | None = None,
    prefix: Data | None = None,
    start: Data | None = None,
    end: Data | None = None,
) -> Arguments:
    """Select keys: one key, a prefix, or the range from `start` up to but excluding `end`."""
    given = {"key": key, "prefix": prefix, "start": start}
    named = {name: as_bytes(data) for name, data in given.items() if data is not None}
    if len(named) != 1 or (end is not None and start is None):
        raise TypeError("pass exactly one of `key`, `prefix` and `start`; `end` needs `start`")
    if end is not None:
        named["end"] = as_bytes(end)
    return named


class KeysToDelete(TypedDict, total=False):
    """The arguments of each `delete_range`."""

    prefix: Data | None
    start: Data | None
    end: Data | None
    to_end: bool
    all: bool


def keys_to_delete(arguments: KeysToDelete) -> Arguments:
    """Select keys for a delete. An empty or missing bound is more often a mistake than a wish."""
    if unknown := arguments.keys() - KeysToDelete.__optional_keys__:
        raise TypeError(f"delete_range() got an unexpected keyword argument {min(unknown)!r}")
    given = {name: cast("Data | None", arguments.get(name)) for name in ("prefix", "start", "end")}
    keys = {name: as_bytes(data) for name, data in given.items() if data is not None}
    words = [word for word in ("to_end", "all") if arguments.get(word) is True]
    forms = (["prefix"], ["start", "end"], ["start", "to_end"], ["all"])
    if [*keys, *words] not in forms or not all(keys.values()):
        raise ValueError(
            "a delete needs bounds that are neither empty nor None: pass `prefix`, "
            "`start` and `end`, `start` and `to_end=True`, or `all=True`"
        )
    return keys or {"prefix": b""}


def prefix_end(prefix: bytes) -> bytes | None:
    """Return the first key after all keys with this prefix, or `None` if there is none."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes([head[-1] + 1]) if head else None


@dataclass(frozen=True)
class Leader:
    """A leader's id and client address."""

    id: int
    address: str


def leader_in(reply: Result) -> Leader | None:
    """Return the leader that a welcome or an error names."""
    leader = reply.get("leader") or {}
    return Leader(leader.get("id", 0), leader["address"]) if leader.get("address") else None
