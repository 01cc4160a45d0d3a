"""Remembers the writes that ended as unknown, until the program resolves them."""

from __future__ import annotations

import copy
from collections import OrderedDict
from dataclasses import dataclass

from .errors import Unknown, failed, outcome
from .wire import Result

MAX_UNKNOWN = 4_096
"""The most writes with an unknown outcome that a client remembers."""
HOUSEKEEPING = frozenset(
    {"bye", "lease_grant", "lease_revoke", "lease_end_when_empty", "queue_take", "queue_give_back"}
)
"""Writes that a program need not resolve, because sessions, leases and claims expire."""


@dataclass(slots=True)
class Doubt:
    """A write that ended as unknown."""

    unknown: Unknown
    resolution: Result | None = None
    """What a late reply has shown, in the form of an answer to `resolve`."""


class Doubts:
    """The unknown outcomes of one client. This class does no I/O."""

    def __init__(self) -> None:
        self._all: OrderedDict[tuple[int, int], Doubt] = OrderedDict()
        """By session and id."""
        self._unacknowledged: set[tuple[int, int]] = set()
        """The writes of the current session whose record the cluster must keep for `resolve`."""

    def unresolved(self) -> list[Unknown]:
        """Return the writes, oldest first."""
        return [doubt.unknown for doubt in self._all.values()]

    def add(self, unknown: Unknown, current_session: int | None) -> None:
        """Remember a write."""
        key = (unknown.session, unknown.id)
        if unknown.session and unknown.session == current_session:
            self._unacknowledged.add(key)
        if unknown.operation not in HOUSEKEEPING:
            # A copy, because the raised error keeps the caller's frames alive.
            self._all.setdefault(key, Doubt(copy.copy(unknown)))
            if len(self._all) > MAX_UNKNOWN:
                self._all.popitem(last=False)

    def on_reply(self, session: int, number: int, reply: Result, was_in_doubt: bool) -> None:
        """Keep what a late reply shows. A refusal says nothing about earlier attempts."""
        doubt = self._all.get((session, number))
        if doubt and ("ok" in reply or not was_in_doubt):
            doubt.resolution = _resolution(reply)

    def resolution(self, unknown: Unknown) -> Result | None:
        """Return the answer to `resolve`, if it is known without asking the cluster."""
        doubt = self._all.get((unknown.session, unknown.id))
        return doubt.resolution if doubt else None

    def forget(self, unknown: Unknown) -> None:
        """Let the cluster drop its record of a write that was resolved."""
        self._all.pop((unknown.session, unknown.id), None)
        self._unacknowledged.discard((unknown.session, unknown.id))

    def need_session(self) -> bool:
        """Return whether any outcome is known only to the current session."""
        return any(map(self._is_open, self._unacknowledged))

    def limit_acked(self, acked: int, too_old: int) -> int:
        """Lower `acked`, so that the cluster keeps the records of ids above `too_old`."""
        if not self._unacknowledged:
            return acked
        self._unacknowledged = {key for key in self._unacknowledged if key[1] > too_old}
        return min([acked, *(number - 1 for _, number in self._unacknowledged)])

    def acknowledge_known(self) -> None:
        """Give up the records that only another client's `resolve` could still need."""
        self._unacknowledged = set(filter(self._is_open, self._unacknowledged))

    def on_new_session(self) -> None:
        """Note that `acked` no longer applies to these writes."""
        self._unacknowledged.clear()

    def _is_open(self, key: tuple[int, int]) -> bool:
        return key in self._all and self._all[key].resolution is None


def _resolution(reply: Result) -> Result | None:
    if "error" in reply:
        error = failed(reply["error"])
        if outcome(error.code, error.message) in ("unknown", "again in doubt"):
            return None
        if error.may_retry:
            return {"state": "not_executed"}
    return {"state": "executed", "reply": reply}
