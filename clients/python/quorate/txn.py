"""Transactions: several operations that take effect together or not at all."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from .clock import Duration, checked_delay_ms, checked_ttl_ms
from .wire import (
    Arguments,
    Data,
    Entry,
    KeysToDelete,
    Name,
    Result,
    Value,
    as_bytes,
    as_name,
    as_number,
    as_value,
    keys_to_delete,
)

if TYPE_CHECKING:
    from typing_extensions import Unpack

LIKE_A_NUMBER = re.compile(r"\W*(\d[\d .,_']*(e[+-]?\d+)?\W*)?", re.IGNORECASE)
"""Texts such as `$1,000`, for which nobody expects byte order. An empty one is an unset amount."""


class Held(Protocol):
    """A lock, a leadership or an item, of either client."""

    def _guard(self) -> tuple[bytes, int]:
        """Return the holder's key and the revision that created it."""


class Claim(Protocol):
    """The claim on an item."""

    def _awaiting_end(self) -> AbstractContextManager[None]:
        """Surround a request that may end it."""

    def _on_ended(self, result: Result) -> None:
        """Take the result of the step that has ended it."""


class ClaimStep(dict[str, Arguments]):
    """A step that ends the claim on an item, which must hear of it."""

    def __init__(self, name: str, arguments: Arguments, claim: Claim):
        super().__init__({name: arguments})
        self.claim = claim


class Claimed(Protocol):
    """An item of either client."""

    def _acknowledgement(self) -> ClaimStep:
        """Return the step that removes it."""


class Txn:
    """Conditions, the operations that run if all hold, and those that run `otherwise`.

    >>> transfer = Txn().if_value("ann", "100").put("ann", "70").increment("bob", 30)
    """

    def __init__(self) -> None:
        self._compare: list[Arguments] = []
        self._success: list[Arguments] = []
        self._failure: list[Arguments] = []
        self._branch = self._success

    @property
    def arguments(self) -> Arguments:
        """The transaction in the form of the protocol."""
        return {"compare": self._compare, "success": self._success, "failure": self._failure}

    @property
    def _has_otherwise(self) -> bool:
        return self._branch is self._failure

    def _if(self, key: Data, target: str, op: str, value: bytes | int) -> Txn:
        self._compare.append({"key": as_bytes(key), "target": target, "op": op, target: value})
        return self

    def _add(self, name: str, arguments: Arguments) -> Txn:
        self._branch.append({name: arguments})
        return self

    def if_value(self, key: Data, value: Value, op: str = "=") -> Txn:
        """Only if the key has that value. `op` is `=`, `!=`, `<` or `>`.

        `<` and `>` compare numbers if `value` is an integer, and bytes otherwise.

        Text such as `"50"` could mean either, and is refused.
        """
        if op in ("<", ">") and isinstance(value, int):
            return self._if(key, "number", op, as_number("value", value))
        if op in ("<", ">") and isinstance(value, str) and LIKE_A_NUMBER.fullmatch(value):
            raise ValueError(
                f"{value!r} with `{op}` is ambiguous: "
                f"pass an integer to compare numbers, or {value.encode()!r} to compare bytes"
            )
        return self._if(key, "value", op, as_value(value))

    def if_absent(self, key: Data) -> Txn:
        """Only if there is no such key."""
        return self._if(key, "version", "=", 0)

    def if_present(self, key: Data) -> Txn:
        """Only if there is such a key."""
        return self._if(key, "version", ">", 0)

    def if_unchanged(self, key: Data, mod_revision: int) -> Txn:
        """Only if the key was last written at that revision."""
        return self._if(key, "mod_revision", "=", as_number("mod_revision", mod_revision))

    def if_created_at(self, key: Data, create_revision: int) -> Txn:
        """Only if the key was created at that revision, and has not been deleted since."""
        return self._if(key, "create_revision", "=", as_number("create_revision", create_revision))

    def if_held(self, lock: Held) -> Txn:
        """Only if the caller's present turn at a lock, an election or an item has not ended."""
        return self.if_created_at(*lock._guard())

    def otherwise(self) -> Txn:
        """Start the operations that run if a condition does not hold."""
        self._branch = self._failure
        return self

    def put(self, key: Data, value: Value, *, lease: int = 0, ttl: Duration | None = None) -> Txn:
        """Set a key. It ends with `lease`, or after `ttl` seconds."""
        return self._add("put", put_arguments(key, value, lease, ttl))

    def append(self, key: Data, value: Value) -> Txn:
        """Add bytes at the end of a value."""
        return self._add("append", {"key": as_bytes(key), "value": as_value(value)})

    def increment(self, key: Data, by: int = 1, *, ttl: Duration | None = None) -> Txn:
        """Add to a decimal number. A key without an expiry then ends after `ttl` seconds."""
        return self._add("increment", with_ttl({"key": as_bytes(key), "by": by}, ttl))

    def enqueue(self, queue: Name, value: Value, *, delay: Duration = 0) -> Txn:
        """Add an item to the queue with that name. No worker gets it for `delay` seconds."""
        return self._add("queue_put", item_arguments(as_name(queue), value, delay))

    def acknowledge(self, item: Claimed) -> Txn:
        """Remove an item that this program has taken.

        If its claim has ended, the whole transaction raises `Lost`. If this step does not run, the
        program still has the item.
        """
        self._branch.append(item._acknowledgement())
        return self

    def delete(self, key: Data) -> Txn:
        """Remove a key."""
        return self._add("delete", {"key": as_bytes(key)})

    def delete_range(self, **keys: Unpack[KeysToDelete]) -> Txn:
        """Remove keys. See `Client.delete_range`."""
        return self._add("delete_range", keys_to_delete(keys))

    def get(self, key: Data) -> Txn:
        """Read a key, including the transaction's own earlier writes."""
        return self._add("get", {"key": as_bytes(key)})

    def transaction(self, txn: Txn) -> Txn:
        """Nest a transaction that has its own conditions."""
        return self._add("transaction", txn.arguments)


@dataclass(frozen=True, slots=True)
class Committed:
    """The result of a transaction. It is true if the conditions held."""

    succeeded: bool
    """Whether its conditions held."""
    revision: int
    results: list[dict[str, Any]]
    """The result of each operation, as described in docs/reference/protocol.md."""

    def __bool__(self) -> bool:
        return self.succeeded


def only_if(key: Data, expect: Value | Entry | None) -> Txn:
    """Return a transaction with the condition of `put_if`."""
    if expect is None:
        return Txn().if_absent(key)
    if isinstance(expect, Entry):
        return Txn().if_unchanged(key, expect.mod_revision)
    return Txn().if_present(key).if_value(key, expect)


def with_ttl(arguments: Arguments, ttl: Duration | None) -> Arguments:
    """Add a time to live to the arguments of a write, if there is one."""
    if ttl is not None:
        arguments["ttl_ms"] = checked_ttl_ms(ttl)
    return arguments


def put_arguments(key: Data, value: Value, lease: int, ttl: Duration | None) -> Arguments:
    """Check the arguments of a put."""
    arguments: Arguments = {"key": as_bytes(key), "value": as_value(value)}
    if lease := as_number("lease", lease):
        if ttl is not None:
            raise TypeError("`ttl` makes its own lease: pass either `ttl` or `lease`")
        arguments["lease"] = lease
    return with_ttl(arguments, ttl)


def item_arguments(queue: str, value: Value, delay: Duration) -> Arguments:
    """Check the arguments of a put into a queue."""
    return {"queue": queue, "value": as_value(value), "delay_ms": checked_delay_ms(delay)}


def claims_in(transaction: Arguments) -> Iterator[Claim]:
    """Yield the claims that a transaction may end."""
    for step in (*transaction["success"], *transaction["failure"]):
        if isinstance(step, ClaimStep):
            yield step.claim
        elif "transaction" in step:
            yield from claims_in(step["transaction"])


def notify_steps(transaction: Arguments, done: Result) -> None:
    """Tell the items whose claims a transaction has ended."""
    steps = transaction["success" if done["succeeded"] else "failure"]
    for step, result in zip(steps, done["results"], strict=False):
        if isinstance(step, ClaimStep):
            step.claim._on_ended(result)
        elif "transaction" in step:
            notify_steps(step["transaction"], result)
