"""The addresses that a client knows: listed by the program, named as the leader's, or learned.

A learned address comes from the cluster's member list. From the client's network it may lead
nowhere (behind a load balancer, for example) or to another cluster. So it is used only after
`scout.py` has confirmed it. `home.py` checks the node at every address, on every connection.
"""

from __future__ import annotations

import ipaddress
import math
import re
from collections.abc import Iterable

from .clock import now
from .transport import Socket

MAX_ADDRESSES = 64
CONFIRMED_SECONDS = 5.0
"""How long a confirmation is valid. The next outage tries the listed addresses first again."""
HOST_AND_PORT = re.compile(r"(?:\[([0-9a-f:.]+)\]|([\w.-]+)):[0-9]{1,5}", re.IGNORECASE)


class AddressBook:
    """The addresses of one cluster. This class does no I/O."""

    def __init__(self, listed: Iterable[str], learns: bool = True) -> None:
        self.learns = learns
        self.updated_at = -math.inf
        self.in_use: list[str] = []
        """Where the session and the second connection of renewals are connected."""
        self._listed = list(listed)
        self._trusted = list(self._listed)
        """The listed addresses, then those of leaders that a node has named."""
        self._learned: list[str] = []
        self._confirmed_at: dict[str, float] = {}
        self._answered: set[str] = set()

    def is_proven(self, address: str) -> bool:
        """Return whether an address is listed, or has ever accepted a connection."""
        return address in self._listed or address in self._answered

    def note_answer(self, address: str) -> None:
        """Note that an address has accepted a connection."""
        self._answered.add(address)

    def usable(self) -> list[str]:
        """Return the addresses that may be dialed now."""
        return self._trusted + [address for address in self.spare() if self._is_confirmed(address)]

    def spare(self) -> list[str]:
        """Return the learned addresses that are neither listed nor named as a leader's."""
        return [address for address in self._learned if address not in self._trusted]

    def add_leader(self, address: str) -> None:
        """Remember an address that a node has named."""
        if address not in self.usable() and len(self._trusted) < MAX_ADDRESSES:
            self._trusted.append(address)

    def confirm(self, address: str, is_member: bool) -> None:
        """Note whether a member has just answered at a learned address."""
        self._confirmed_at[address] = now() if is_member else -math.inf

    def update(self, socket: Socket, members: object) -> None:
        """Store the members' client addresses, if a node of this client's cluster has sent any."""
        if not self.learns or not members or not isinstance(members, list):
            return
        self.updated_at = now()
        given = [address for address in members[:MAX_ADDRESSES] if isinstance(address, str)]
        self._learned = [address for address in given if _may_lead_to(address, socket.address)]
        kept = {*self._listed, *given, socket.address, *self.in_use}
        self._trusted = [address for address in self._trusted if address in kept]
        self._confirmed_at = {key: at for key, at in self._confirmed_at.items() if key in kept}
        self._answered &= kept

    def _is_confirmed(self, address: str) -> bool:
        age = now() - self._confirmed_at.get(address, -math.inf)
        return address in self.in_use or age < CONFIRMED_SECONDS


def _may_lead_to(member: str, reached: str) -> bool:
    """Return whether a member's address may be usable by a client connected through `reached`."""
    scope = _scope(member)
    # A listed address may have a password and a path.
    return scope == "any" or scope == _scope(reached.partition("/")[0].rpartition("@")[2]) == "own"


def _scope(address: str) -> str:
    """Return from which machines an address can be used: `any`, its `own`, or `none`."""
    found = HOST_AND_PORT.fullmatch(address)
    if not found:
        return "none"
    host = (found[1] or found[2]).lower().rstrip(".")
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return "own" if host.rpartition(".")[2] == "localhost" else "any"
    ip = getattr(ip, "ipv4_mapped", None) or ip
    if ip.is_unspecified:
        return "none"
    return "own" if ip.is_loopback else "any"
