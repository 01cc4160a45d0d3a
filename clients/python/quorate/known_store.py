"""Checks that an address which the program did not list leads to the client's own store.

From the client's network, a leader's or a member's address may lead to another cluster of the same
name. So only a node at a listed address decides which store is the client's, also after a restore.
"""

from __future__ import annotations

OTHER_STORE = (
    "the node has another store than the nodes at the given addresses, "
    "so this advertised address leads to another cluster from here"
)
UNCONFIRMED = (
    "no node at the given addresses confirms that this advertised address leads to its store"
)


class KnownStore:
    """The stores that nodes have reported. This class does no I/O.

    `told` is the store's number that a node has reported, or 0 if it knows none. It is `None` for a
    refusal that names no store: nodes up to 0.4.0 name their store only in a welcome.
    """

    def __init__(self, listed: set[str]) -> None:
        self._listed = listed
        self._own: int | None = None
        self._learned: dict[str, int] = {}

    def hear(self, address: str, told: int | None) -> None:
        """Record a node's store. For a listed node, first check the cluster's name."""
        if told is None:
            return
        if address in self._listed:
            # A node that is still catching up reports 0, which must not replace a known store.
            self._own = told or self._own or 0
        else:
            self._learned[address] = told

    def witnesses(self, address: str, told: int | None) -> set[str]:
        """Return the addresses to ask before a reply is judged."""
        is_unclear = told is None and self._own != 0 and address not in self._listed
        others = set() if self.is_own(address, told) else self._listed
        return others | ({address} if is_unclear else set())

    def is_own(self, address: str, told: int | None) -> bool:
        """Return whether the node is known to have the client's store, or is a listed node."""
        return address in self._listed or self._own == self._store_at(address, told)

    def is_foreign(self, address: str) -> bool:
        """Return whether the node that answered last at an address certainly has another store."""
        return self.objection(address, None) == OTHER_STORE

    def objection(self, address: str, told: int | None) -> str:
        """Return why a reply is not believed, or an empty string."""
        theirs = self._store_at(address, told)
        # No node has a store while a member runs 0.1.0.
        if address in self._listed or theirs == (self._own or 0):
            return ""
        return OTHER_STORE if theirs and self._own else UNCONFIRMED

    def _store_at(self, address: str, told: int | None) -> int:
        return self._learned.get(address, 0) if told is None else told
