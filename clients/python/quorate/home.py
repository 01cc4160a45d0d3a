"""Keeps a client with its cluster, although an address may lead to a node of another.

The cluster's name is given, or else it is the name on which the listed nodes agree. It never
changes. The rules are those of clients/README.md, "Check the cluster".
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import ssl
from collections.abc import Collection, Sequence
from typing import NamedTuple

from .address_book import AddressBook
from .clock import now
from .known_store import OTHER_STORE, KnownStore
from .secret import Token
from .tasks import cancel
from .transport import Socket, Trust, log, open_socket
from .wire import Arguments, Result, encode

PATIENCE_SECONDS = 1.0
"""The longest wait for other nodes to report their cluster's name."""
SHORT_PATIENCE_SECONDS = 0.25
"""The wait once most listed nodes agree on a name: the rest cannot be the intended cluster."""
FINAL_REFUSALS = frozenset({"unauthenticated", "permission_denied", "bad_request", "unsupported"})
"""Answers to `hello` that every other node of the cluster would give as well."""
NAME = re.compile(r"[a-z0-9-]{1,64}")


class OtherClusterError(ConnectionError):
    """A node does not belong to the client's cluster, or that cannot be confirmed."""


class Answer(NamedTuple):
    """What a reply to `hello` says about the node."""

    cluster: str | None
    code: str | None
    """The error code, if the node has refused."""
    store: int
    """0 if the node has no store yet."""


class Home:
    """A client's cluster, and what the client knows about each address."""

    def __init__(
        self,
        name: str | None,
        addresses: Sequence[str],
        tls: Trust | ssl.SSLContext | None,
        deadline: float = math.inf,
        learn_members: bool = True,
    ) -> None:
        if name is not None and not NAME.fullmatch(name):
            raise ValueError("a cluster's name must have 1 to 64 characters from a-z, 0-9 and -")
        self.book = AddressBook(addresses, learn_members)
        self._name = name
        self._listed = set(addresses)
        self._store = KnownStore(self._listed)
        self._tls = tls
        self._most_patience = deadline / 2
        """Lets `connect` succeed within its deadline. Later connections have no such limit."""
        self._named: dict[str, str] = {}
        """The name that each address gave last."""
        self._members: set[str] = set()
        self._disagreement = ""
        """The error if the listed nodes disagree. Final: later, only a wrong node might answer."""
        self._reported: set[str] = set()

    def is_foreign(self, address: str) -> bool:
        """Return whether a node of another cluster answered at this address last time."""
        has_other_name = self._name and self._named.get(address, self._name) != self._name
        return has_other_name or self._store.is_foreign(address)

    async def hello(
        self, socket: Socket, session: int | None, token: Token, relay: Arguments | None = None
    ) -> Result:
        """Like `Socket.hello`, but raise `OtherClusterError` unless the answer can be believed."""
        result = await socket.hello(session, token, relay)
        answer = self._hear(socket.address, result)
        objection = await self._check_name(socket.address, answer, token)
        objection = objection or await self._check_store(socket, answer.store, token)
        if objection and session is None and answer.code is None:
            # Otherwise a client that keeps trying would fill the other cluster with sessions.
            with contextlib.suppress(Exception):
                await socket.send(encode(1, "bye", {}))
        if objection and self._disagreement:
            return {"error": {"code": "bad_request", "message": token.redact(objection)}}
        if objection:
            raise OtherClusterError(objection)
        if answer.code is None:
            self._most_patience = math.inf
            self.book.update(socket, result["ok"].get("members"))
        return result

    async def _check_name(self, address: str, answer: Answer, token: Token) -> str:
        cluster, code, _ = answer
        has_consequences = code in (None, "session_expired") or code in FINAL_REFUSALS
        if not has_consequences and not (self._name and cluster):
            return ""
        if not self._disagreement:
            await self._ask_all(self._unaccounted() - {address}, token)
        if not self._name and not self._disagreement:
            self._settle(cluster)
        return self._objection(address, cluster, token)

    async def _check_store(self, socket: Socket, store: int, token: Token) -> str:
        address = socket.address
        patience = min(PATIENCE_SECONDS, self._most_patience)
        until = now() + max(patience, 3 * socket.opening_seconds)
        witnesses = self._store.witnesses(address, store)
        asking = {asyncio.create_task(self._ask(witness, token)) for witness in witnesses}
        try:
            while asking and (left := until - now()) > 0:
                _, asking = await asyncio.wait(
                    asking, timeout=left, return_when=asyncio.FIRST_COMPLETED
                )
                if self._store.is_own(address, store):
                    break
        finally:
            await cancel(*asking)
        objection = self._store.objection(address, store)
        if objection == OTHER_STORE:
            self._warn(address, objection, token)
        return objection

    async def _ask(self, address: str, token: Token) -> None:
        """Send a sessionless `hello`. The caller limits the time."""
        with contextlib.suppress(Exception):
            socket = await open_socket(address, self._tls)
            try:
                self._hear(address, await socket.hello(0, token))
            finally:
                await socket.leave()

    def _hear(self, address: str, result: Result) -> Answer:
        body = result["error"] if "error" in result else result["ok"]
        code = body["code"] if "error" in result else None
        answer = Answer(body.get("cluster"), code, body.get("store", 0))
        if address not in self._listed or self._name in (None, answer.cluster):
            self._store.hear(address, answer.store)
        if answer.cluster:
            self._named[address] = answer.cluster
        if not self._name:
            self._members.update(body.get("members") or ())
        return answer

    def _unaccounted(self) -> set[str]:
        """Return the listed addresses whose cluster must be known before the name is settled."""
        return set() if self._name else self._listed - self._named.keys() - self._members

    async def _ask_all(self, addresses: Collection[str], token: Token) -> None:
        began = now()
        asking = {address: asyncio.create_task(self._ask(address, token)) for address in addresses}
        try:
            while pending := [
                task for at, task in asking.items() if at in self._unaccounted() and not task.done()
            ]:
                if (left := began + self._patience() - now()) <= 0:
                    break
                await asyncio.wait(pending, timeout=left, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel(*asking.values())

    def _patience(self) -> float:
        has_majority = 2 * len(self._unaccounted()) < len(self._listed)
        seconds = SHORT_PATIENCE_SECONDS if has_majority else PATIENCE_SECONDS
        return min(seconds, self._most_patience)

    def _settle(self, cluster: str | None) -> None:
        """Take the cluster's name from the listed nodes: a leader's address may lead elsewhere."""
        listed = sorted(self._listed & self._named.keys())
        found = {self._named[address]: address for address in listed}
        if len(found) > 1:
            which = ", and ".join(f'{address} to "{name}"' for name, address in found.items())
            self._disagreement = (
                f"the endpoints belong to different clusters: {which}. "
                "Correct the list, or name the cluster"
            )
        else:
            self._name = next(iter(found), cluster)

    def _objection(self, address: str, cluster: str | None, token: Token) -> str:
        """Return why an answer is not believed, or an empty string."""
        if not self._name:
            return self._disagreement
        if cluster in (None, self._name):
            return ""
        reason = f'the node belongs to cluster "{cluster}", not to "{self._name}"'
        self._warn(address, reason, token)
        return reason

    def _warn(self, address: str, reason: str, token: Token) -> None:
        if address not in self._reported:
            self._reported.add(address)
            log.warning("%s", token.redact(f"{address} is not used: {reason}"))
