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
    """The stores that nodes have reported, or 0 for a node that has none. It does no I/O."""

    def __init__(self, listed: set[str]) -> None:
        self._listed = listed
        self._own: int | None = None
        self._learned: dict[str, int] = {}

    def hear(self, address: str, store: int) -> None:
        """Record a node's store. For a listed node, first check the cluster's name."""
        if address in self._listed:
            # A node that is still catching up reports 0, which must not replace a known store.
            self._own = store or self._own or 0
        else:
            self._learned[address] = store

    def witnesses(self, address: str, store: int) -> set[str]:
        """Return the addresses to ask before a reply is judged."""
        return set() if self.is_own(address, store) else self._listed

    def is_own(self, address: str, store: int) -> bool:
        """Return whether the node is known to have the client's store, or is a listed node."""
        return address in self._listed or self._own == store

    def is_foreign(self, address: str) -> bool:
        """Return whether the node that answered last at an address certainly has another store."""
        return self.objection(address, self._learned.get(address, 0)) == OTHER_STORE

    def objection(self, address: str, store: int) -> str:
        """Return why a reply is not believed, or an empty string."""
        # Both may be 0: a store gets its number from the cluster's first leader.
        if address in self._listed or store == (self._own or 0):
            return ""
        return OTHER_STORE if store and self._own else UNCONFIRMED
