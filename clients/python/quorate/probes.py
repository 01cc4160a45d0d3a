"""Asks other nodes, over short connections, whether a session should leave its node."""

from __future__ import annotations

import asyncio
import contextlib

from .clock import timeout
from .dialing import dial_nearest, is_far, is_nearer
from .scout import Scout
from .secret import Token
from .selector import Selector
from .transport import Socket
from .wire import encode

PROBE_SECONDS = 0.15
"""The pause between asking other nodes for a new leader, while the session's node is silent."""
MIN_RETURN_SECONDS = 2.0
MAX_RETURN_SECONDS = 30.0
"""The pause between searches for a nearer node doubles up to this."""


class Probes:
    """The probes for one connection. A probe that fails is repeated later."""

    def __init__(self, current: Socket, selector: Selector, scout: Scout, token: Token) -> None:
        self._current = current
        self._selector = selector
        self._route = selector.route
        self._scout = scout
        self._token = token
        self._return_seconds = MIN_RETURN_SECONDS

    async def find_new_leader(self, overdue: asyncio.Event) -> str:
        """Ask while answers are overdue. Return the address of a node that knows a new leader."""
        turn = 0
        while True:
            await overdue.wait()
            has_answered = False
            if others := self._route.others(self._current.address):
                turn = (turn + 1) % len(others)
                with contextlib.suppress(Exception):
                    address = await self._ask_for_leader(others[turn:] + others[:turn])
                    if address and overdue.is_set():
                        return address
                    has_answered = True
            if not has_answered and overdue.is_set():
                await self._scout.search()
            await asyncio.sleep(PROBE_SECONDS)

    async def _ask_for_leader(self, addresses: list[str]) -> str | None:
        current = self._current
        known = {current.node, current.leader and current.leader.id}
        async with dial_nearest(addresses, self._route.dialer) as socket:
            await self._route.home.hello(socket, 0, self._token)
            is_new = socket.leader and socket.leader.id not in known
            return socket.address if is_new and socket.has_store(current.store) else None

    async def find_better_node(self) -> str:
        """Return the address of a nearer node that would serve, or of a leader that is back."""
        while True:
            await asyncio.sleep(self._return_seconds)
            self._return_seconds = min(2 * self._return_seconds, MAX_RETURN_SECONDS)
            for probe in (self._try_nearer_node, self._try_unreachable_leader):
                with contextlib.suppress(Exception):
                    if address := await probe():
                        return address

    async def _try_nearer_node(self) -> str | None:
        current = self._current
        others = self._route.others(current.address)
        if not others or not is_far(current) or self._selector.relay is False:
            return None
        async with dial_nearest([current.address, *others], self._route.dialer) as socket:
            if socket.address == current.address:
                # The first dial may have been slow only because the machine was busy.
                current.opening_seconds = min(current.opening_seconds, socket.opening_seconds)
            is_better = is_nearer(socket, current) and await self._would_serve(socket)
            return socket.address if is_better else None

    async def _try_unreachable_leader(self) -> str | None:
        leader = self._selector.unreachable
        if not leader or "unreachable" not in self._current.relay:
            return None
        async with self._route.dialer.dial(leader.address, is_patient=True) as socket:
            if not await self._would_serve(socket):
                return None
        self._selector.unreachable = None
        return leader.address

    async def _would_serve(self, socket: Socket) -> bool:
        relay = self._selector.relay_arguments()
        welcome = await self._route.home.hello(socket, 0, self._token, relay)
        if "error" in welcome or not socket.has_store(self._current.store):
            return False
        # A follower may accept that hello without relaying. It then lacks the leader's status.
        async with timeout(2 * socket.patience):
            await socket.send(encode(1, "status", {}))
            status = await socket.first_result()
        return bool(status.get("ok", {}).get("role") == "leader")
