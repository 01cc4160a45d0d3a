"""The replies that carry many entries: pages of a range, and events of a watch.

`msgspec` makes their entries straight from the bytes, and checks their types. That is eight times
as fast as making a dict for each and then an object.
"""

from __future__ import annotations

from typing import Any, Literal, TypedDict

from msgspec import Struct
from msgspec.msgpack import Decoder

from .wire import Entry, Shape


class Event(Struct, gc=False):
    """A change as a node sends it."""

    kind: Literal["put", "delete"]
    entry: Entry
    previous: Entry | None = None


class Events(Struct):
    """The events of one revision. Without events it is a report of progress."""

    revision: int
    events: list[Event]
    store: int | None = None
    all: bool = False
    """The report is for all watches that the node has accepted on this connection."""


class _WatchResult(TypedDict, total=False):
    ok: dict[str, Any]
    error: dict[str, Any]
    event: Events


class _Page(TypedDict):
    entries: list[Entry]
    more: bool
    revision: int


class _PageResult(TypedDict, total=False):
    ok: _Page
    error: dict[str, Any]


WATCH: Shape = Decoder(_WatchResult).decode
PAGE: Shape = Decoder(_PageResult).decode


class PageArguments(dict[str, Any]):
    """The arguments of a `range` whose reply is to have an `Entry` in place of each row."""
