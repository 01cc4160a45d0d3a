"""Knows under which locks the calling code runs, so that it writes nothing once one is lost."""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING

from .errors import Lost
from .wire import Arguments

if TYPE_CHECKING:
    from .wait_queue import Place

CLEANUP = frozenset({"lease_revoke", "lease_end_when_empty", "queue_give_back", "bye"})
"""Writes that only give up what this client holds, which a block may always do."""

BLOCKS: ContextVar[tuple[Block, ...]] = ContextVar("quorate blocks", default=())
"""The blocks around the calling task or thread. A new task inherits them."""


class Block:
    """The code that runs under one hold of a lock: its `with`, or from `acquire` to `release`."""

    def __init__(self, session: object, name: str, is_with: bool) -> None:
        self.session = session
        self.name = name
        self.place: Place | None = None
        """Set while the lock is held."""
        self._is_with = is_with
        self._has_ended = False
        self._was_held = False
        self._stays_lost = False
        self._is_left_elsewhere = False

    @property
    def is_lost(self) -> bool:
        """Whether its writes are refused."""
        place = self.place
        # A released place counts as lost too, and another thread may have just released it.
        return bool(place and place.is_lost and not self._has_ended) or self._stays_lost

    def enter(self) -> Block:
        """Make the calling task or thread a part of it."""
        outer = (block for block in _current_blocks() if not block._has_ended or block._stays_lost)
        BLOCKS.set((*outer, self))
        return self

    def _replaces(self, outer: Block) -> bool:
        """A program may ask for a lock again without releasing it, even before a loss is known."""
        is_same_lock = outer.session is self.session and outer.name == self.name
        return is_same_lock and not outer._is_with and (self._was_held or not self._has_ended)

    def leave(self) -> None:
        """Take the calling task or thread out of it."""
        # The thread of a pool that has entered it cannot be taken out, but must write again.
        self._is_left_elsewhere = self not in BLOCKS.get()
        BLOCKS.set(tuple(block for block in _current_blocks() if block is not self))

    def end(self, *, was_lost: bool = False) -> None:
        """Note that the lock is not held. Tasks that outlive a lost `with` may never write."""
        self._stays_lost = was_lost and self._is_with and not self._is_left_elsewhere
        self._was_held |= self.place is not None
        self._has_ended = True
        self.place = None


def _current_blocks() -> list[Block]:
    blocks: list[Block] = []
    for inner in BLOCKS.get():
        blocks = [*(outer for outer in blocks if not inner._replaces(outer)), inner]
    return blocks


def refusal_of(blocks: tuple[Block, ...]) -> Lost | None:
    """Return the error for a write from these blocks, if one has lost its lock."""
    for block in blocks:
        if block.is_lost:
            return Lost(f"{block.name} was lost, so the code under it may not write any more")
    return None


def checked_blocks(session: object) -> tuple[Block, ...]:
    """Return the caller's blocks of a session. Raise `Lost` if one has lost its lock."""
    blocks = tuple(block for block in _current_blocks() if block.session is session)
    if refusal := refusal_of(blocks):
        raise refusal
    return blocks


def needs_lock(name: str, arguments: Arguments) -> bool:
    """Return whether an operation may change what a lock protects."""
    if name != "transaction":
        return name not in ("get", "range", *CLEANUP)
    steps = [*arguments.get("success", ()), *arguments.get("failure", ())]
    return any(needs_lock(*operation) for step in steps for operation in step.items())
