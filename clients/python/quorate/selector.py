"""Chooses the nodes that a session dials, from how earlier attempts ended. It does no I/O."""

from __future__ import annotations

from .route import Route
from .transport import SILENCE_SECONDS, Socket
from .wire import Arguments, Leader

MIN_DIAL_SECONDS = 0.5
"""The initial time limit of a dial while some nodes are left out and could be tried instead."""


class Selector:
    """Leaves out nodes that have just failed. Otherwise the nearest would win every race."""

    def __init__(self, route: Route, relay: bool | None) -> None:
        self.route = route
        self.unreachable: Leader | None = None
        """A leader that this client cannot reach, so that followers should pass its calls on."""
        self.relay = relay
        """Whether followers serve the session always, never, or (`None`) when that helps."""
        self._avoided: set[str] = set()
        self._named_leader: Leader | None = None
        self._redirected_by: str | None = None
        self._expected_leader: Leader | None = None
        """The leader that the latest connection was meant to reach."""
        self._dial_seconds = MIN_DIAL_SECONDS
        self._is_slow = False
        """Whether the latest dial took so long that a redirect could use up the deadline."""

    def have_all_failed(self) -> bool:
        """Return whether this round has no address left."""
        return self._avoided.issuperset(self.route.endpoints)

    def candidates(self) -> list[str]:
        """Return the addresses to dial now, the preferred one first."""
        if self.have_all_failed():
            self._avoided.clear()
        preferred = self.route.next()
        if self._redirected_by:
            return [preferred]
        addresses = [preferred, *self.route.others(preferred)]
        return [address for address in addresses if address not in self._avoided] or [preferred]

    def dial_limit(self) -> float:
        """Return the seconds that the candidates have to open a connection."""
        return min(self._dial_seconds, SILENCE_SECONDS) if self._avoided else SILENCE_SECONDS

    def relay_arguments(self, needs_leader: bool = True) -> Arguments:
        """Return the arguments of `hello` that ask for a relay, or only for keepalives."""
        if self.relay:
            return {"relay": "always"}
        if self.relay is False or not needs_leader:
            return {"signs": True}
        if self._is_slow:
            return {"relay": "always"}
        if self.unreachable:
            return {"relay": "near", "unreachable": self.unreachable.id}
        return {"relay": "near"}

    def on_dial_failed(self, addresses: list[str], timed_out: bool) -> None:
        """Note that none of the candidates opened a connection."""
        self._avoided.update(addresses)
        if timed_out:
            self._dial_seconds = 2 * self.dial_limit()
        if self._redirected_by and self._named_leader != self.unreachable:
            self.unreachable = self._named_leader
            self._avoided.discard(self._redirected_by)
        self._forget_redirect()

    def on_turned_away(self) -> None:
        """Note that a node refused the connection. A relay must not bypass that node's limits."""
        self._forget_redirect()

    def on_open(self, socket: Socket) -> None:
        """Note the winner of a race."""
        self._dial_seconds = max(self._dial_seconds, 4 * socket.opening_seconds)
        self._is_slow = socket.opening_seconds > SILENCE_SECONDS
        self._expected_leader = self._named_leader if self._redirected_by else None
        self._forget_redirect()

    def on_other_cluster(self) -> None:
        """Note that the dialed node is of another cluster: the expected leader is unreachable."""
        if self._expected_leader and self._expected_leader != self.unreachable:
            self.unreachable = self._expected_leader
            self._avoided.clear()

    def on_welcome(self, socket: Socket) -> None:
        """Note that a node serves the session."""
        leader = socket.leader if socket.is_follower else None
        # Learn this address only from a follower: behind a proxy, it may not lead to the leader.
        if leader and "relay" in socket.relay:
            self.route.home.book.add_leader(leader.address)
        if self.unreachable:
            self.unreachable = leader if leader and leader.id == self.unreachable.id else None

    def on_leader_named(self, leader: Leader | None) -> None:
        """Prefer the leader that an error names."""
        if leader:
            self._named_leader = leader
            self.route.hint(leader.address)

    def on_refused(self, address: str) -> None:
        """Note that a node was of no use. If it named a leader, only the leader is dialed next."""
        self._avoided.add(address)
        if self._named_leader:
            self._redirected_by = address

    def on_silence(self, socket: Socket) -> None:
        """Note that a node has stopped answering."""
        self._avoided.add(socket.address)
        if not socket.is_follower:
            self.unreachable = socket.leader

    def reset(self) -> None:
        """Give every node a new chance, after a connection that has worked."""
        self._avoided.clear()
        self._dial_seconds = MIN_DIAL_SECONDS

    def _forget_redirect(self) -> None:
        self._named_leader = None
        self._redirected_by = None
