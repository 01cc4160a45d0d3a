"""Keeps a client with its cluster, although an address may lead to a node of another.

The cluster's name is given, or else it is the name on which the listed nodes agree. It never
changes. The rules are those of docs/reference/protocol.md, "Clusters".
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
        objection = objection or await self._check_store(socket, _told_store(result), token)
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
        cluster, code = answer
        has_consequences = code in (None, "session_expired") or code in FINAL_REFUSALS
        if not has_consequences and not (self._name and cluster):
            return ""
        others = await self._ask_all(self._in_question(address, cluster, code), token)
        if not self._name and not self._disagreement:
            self._settle(cluster)
        return self._objection(address, answer, others, token)

    async def _check_store(self, socket: Socket, told: int | None, token: Token) -> str:
        address = socket.address
        patience = min(PATIENCE_SECONDS, self._most_patience)
        until = now() + max(patience, 3 * socket.opening_seconds)
        witnesses = self._store.witnesses(address, told)
        asking = {asyncio.create_task(self._ask(witness, token)) for witness in witnesses}
        try:
            while asking and (left := until - now()) > 0:
                _, asking = await asyncio.wait(
                    asking, timeout=left, return_when=asyncio.FIRST_COMPLETED
                )
                if self._store.is_own(address, told):
                    break
        finally:
            await cancel(*asking)
        objection = self._store.objection(address, told)
        if objection == OTHER_STORE:
            self._warn(address, objection, token)
        return objection

    async def _ask(self, address: str, token: Token) -> Answer | None:
        """Send a sessionless `hello`. The caller limits the time."""
        with contextlib.suppress(Exception):
            socket = await open_socket(address, self._tls)
            try:
                return self._hear(address, await socket.hello(0, token))
            finally:
                await socket.leave()
        return None

    def _hear(self, address: str, result: Result) -> Answer:
        body = result["error"] if "error" in result else result["ok"]
        code = body["code"] if "error" in result else None
        cluster = body.get("cluster")
        if address not in self._listed or self._name in (None, cluster):
            self._store.hear(address, _told_store(result))
        if not isinstance(cluster, str):
            return Answer(None, code)
        self._named[address] = cluster
        if not self._name:
            self._members.update(body.get("members") or ())
        return Answer(cluster, code)

    def _unaccounted(self) -> set[str]:
        """Return the listed addresses whose cluster must be known before the name is settled."""
        return set() if self._name else self._listed - self._named.keys() - self._members

    def _in_question(self, address: str, cluster: str | None, code: str | None) -> set[str]:
        if self._disagreement:
            return set()
        is_own = self._name is not None and self._named.get(address) == self._name
        # Nodes up to 0.3.0 omit the cluster's name from a refusal, so ask again without a session.
        # That does not help if the node has refused the token.
        if code == "session_expired" and not cluster and not is_own:
            return self._unaccounted() | {address}
        if code in FINAL_REFUSALS and address not in self._named:
            return self._listed - {address}
        return self._unaccounted() - {address}

    async def _ask_all(self, addresses: Collection[str], token: Token) -> list[Answer]:
        async def ask(address: str) -> None:
            if answer := await self._ask(address, token):
                answers.append(answer)

        began = now()
        answers: list[Answer] = []
        asking = {asyncio.create_task(ask(address)): address for address in addresses}
        try:
            while pending := [task for task in asking if self._awaits(task, asking[task])]:
                left = began + self._patience() - now()
                if left <= 0 or (self._name and self._refusals_in(answers) is None):
                    break
                await asyncio.wait(pending, timeout=left, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel(*asking)
        return answers

    def _awaits(self, task: asyncio.Task[None], address: str) -> bool:
        return not task.done() and (self._name is not None or address not in self._members)

    def _patience(self) -> float:
        has_majority = not self._name and 2 * len(self._unaccounted()) < len(self._listed)
        seconds = SHORT_PATIENCE_SECONDS if has_majority else PATIENCE_SECONDS
        return min(seconds, self._most_patience)

    def _refusals_in(self, answers: list[Answer]) -> int | None:
        """Count the final refusals. Return `None` if a node that may be ours answers otherwise."""
        codes = [code for cluster, code in answers if cluster in (None, self._name)]
        return len(codes) if FINAL_REFUSALS.issuperset(codes) else None

    def _is_confirmed(self, code: str | None, others: list[Answer]) -> bool:
        """Return whether to believe a refusal from an address whose cluster is unknown."""
        is_first_contact = self._name not in self._named.values()
        if code == "session_expired":
            return is_first_contact
        refusals = self._refusals_in(others)
        if refusals is None:
            return False
        # While the cluster is unreachable, a refusal from one wrong address must not be final.
        return is_first_contact or 2 * (1 + refusals) >= len(self._listed)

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

    def _objection(self, address: str, answer: Answer, others: list[Answer], token: Token) -> str:
        """Return why an answer is not believed, or an empty string."""
        if not self._name:
            return self._disagreement
        cluster = answer.cluster or self._named.get(address)
        if cluster is None and not self._is_confirmed(answer.code, others):
            return f'{answer.code}, from a node that may not belong to "{self._name}"'
        if cluster in (None, self._name):
            return ""
        reason = f'the node belongs to cluster "{cluster}", not to "{self._name}"'
        self._warn(address, reason, token)
        return reason

    def _warn(self, address: str, reason: str, token: Token) -> None:
        if address not in self._reported:
            self._reported.add(address)
            log.warning("%s", token.redact(f"{address} is not used: {reason}"))


def _told_store(result: Result) -> int | None:
    store: int | None = (
        result["error"].get("store") if "error" in result else result["ok"].get("store", 0)
    )
    return store
