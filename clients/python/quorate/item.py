"""An item of a work queue, from its claim until it is acknowledged or given back."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import traceback
from collections.abc import Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Any

from .clock import Duration, checked_delay_ms
from .errors import ClaimGone, NotExecuted, QuorateError, Unknown, is_temporary
from .lease import RELEASE_SECONDS, Lease
from .tasks import REVOKING
from .tracing import Trace
from .transport import log
from .txn import ClaimStep, Committed, Txn
from .wait_queue import NO_REVISION, not_held
from .wire import Arguments, Result

if TYPE_CHECKING:
    from .client import Client

ERROR_CHARACTERS = 512
"""Nodes keep no more of an error."""
FALSE_CONDITION = "a condition is false"


class Item:
    """An item that this program has taken. `async with` gives it back unless it is acknowledged.

    Without a block, finish it with `acknowledge` or `give_back`. During long work, check
    `item.lease.is_lost`.
    """

    def __init__(
        self, client: Client, queue: str, row: Result, lease: Lease, retries: Arguments
    ) -> None:
        self._client = client
        self._row = row
        self._claim = {"queue": queue, "number": row["number"], "fence": row["fence"]}
        self._key = f"queue/{queue}/{row['number']:019}"
        self._lease = lease
        self._retries = retries
        self._has_ended = False
        """The program has acknowledged it or given it back."""
        self._giving_back: asyncio.Task[None] | None = None
        lease._subject = self._key

    @property
    def number(self) -> int:
        """The number that `Queue.put` returned."""
        return int(self._row["number"])

    @property
    def attempts(self) -> int:
        """How many times it was taken, including this time.

        Each claim counts, also if its worker died.
        """
        return int(self._row["attempts"])

    @property
    def last_error(self) -> str | None:
        """Why an earlier attempt failed."""
        return self._row.get("error")

    @property
    def value(self) -> bytes:
        """The value."""
        return bytes(self._row.get("value", b""))

    @property
    def text(self) -> str:
        """The value as text."""
        return self.value.decode()

    def json(self) -> Any:
        """Parse the value as JSON."""
        return json.loads(self.value)

    @property
    def lease(self) -> Lease:
        """The lease of the claim. Once it is lost, another worker may have the item."""
        return self._lease

    async def acknowledge(self, txn: Txn | None = None) -> Committed:
        """Remove the item and execute `txn`, atomically. Raise `Lost` if the claim is gone.

        A false condition gives the item back, and raises `NotExecuted` (`condition_failed`) unless
        `txn` has `otherwise()`. After any error the item is either done or back in the queue.

        With `otherwise()`, a false condition gives a false result. To keep the item and try again,
        use `db.transaction(txn.acknowledge(item))`.
        """
        try:
            return await self._acknowledge(self._client, txn)
        except BaseException as error:
            # Do not wait for this: a cancellation during that wait would hide the outcome.
            self._begin_giving_back(self._failure(None, error))
            raise

    async def give_back(
        self, delay: Duration | None = None, *, error: BaseException | str | None = None
    ) -> None:
        """Return the item to its position in the queue, unless it was acknowledged.

        No worker gets it for `delay` seconds. The default is the queue's `retry_delay`.
        `error` is kept with the item.
        """
        await self._give_back(self._failure(delay, error))

    async def give_back_untried(self) -> None:
        """Return the item at once, and do not count this attempt."""
        await self._give_back({"untried": True})

    async def __aenter__(self) -> Item:
        self._lease._used_by(asyncio.current_task(), has_block=True)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        await self.give_back(error=error)

    def _guard(self) -> tuple[bytes, int]:
        is_lost = self._has_ended or self._lease.is_lost
        return f"{self._key}/taker".encode(), NO_REVISION if is_lost else self._row["fence"]

    def _acknowledgement(self) -> ClaimStep:
        self._check_held()
        return ClaimStep("queue_acknowledge", self._claim, self)

    def _check_held(self) -> None:
        if self._has_ended or self._lease._has_expired:
            raise not_held(self._key)

    # The next three methods may run on the thread of a blocking caller.

    async def _acknowledge(self, client: Client, txn: Txn | None) -> Committed:
        if txn is not None:
            done = await self._remove_with(client, txn)
            return Committed(done["succeeded"], done["revision"], done["results"][:-1])
        self._check_held()
        with self._awaiting_end():
            done = await client.call("queue_acknowledge", self._claim)
            self._on_ended(done)
        return Committed(True, done["revision"], [])

    async def _remove_with(self, client: Client, txn: Txn, *further: Arguments) -> Result:
        """Send the steps of `txn`, then the removal, then further steps."""
        given = txn.arguments
        # A step of the claim in each branch makes sure that neither runs after a loss.
        failure = {**self._claim, **self._failure(None, FALSE_CONDITION)}
        giving_back = ClaimStep("queue_give_back", failure, self)
        request = {
            "compare": given["compare"],
            "success": [*given["success"], self._acknowledgement(), *further],
            "failure": [*given["failure"], giving_back] if given["compare"] else [],
        }
        done = await client._transact(request)
        if not done["succeeded"] and not txn._has_otherwise:
            raise NotExecuted("condition_failed", f"{FALSE_CONDITION}: {self._key} was given back")
        return done

    def _on_ended(self, result: Result) -> None:
        self._has_ended = True
        self._lease._subject = ""
        self._warn_if_dead(result)
        self._client._session.call_on_loop(self._lease._end_with_claim)

    @contextlib.contextmanager
    def _awaiting_end(self) -> Iterator[None]:
        """Hold back the warning of a loss: a renewal's refusal can overtake this request's answer.

        If the request may have been executed, a claim that is gone is no loss.
        """
        lease = self._lease
        lease._endings += 1
        try:
            yield
        except ClaimGone:
            raise not_held(self._key) from None
        except BaseException as error:
            if isinstance(error, Unknown) or isinstance(error.__cause__, Unknown):
                lease._subject = ""
            raise
        finally:
            lease._endings -= 1
            if lease.is_lost and not self._has_ended:
                lease._report_loss()

    def _failure(self, delay: Duration | None, error: BaseException | str | None) -> Arguments:
        arguments = dict(self._retries)
        if delay is not None:
            arguments["retry_delay_ms"] = checked_delay_ms(delay)
        if error is not None:
            arguments["error"] = _describe(error)
        return arguments

    async def _give_back(self, arguments: Arguments) -> None:
        self._begin_giving_back(arguments)
        if self._giving_back:
            await asyncio.wait({self._giving_back}, timeout=min(self._lease.ttl, RELEASE_SECONDS))

    def _begin_giving_back(self, arguments: Arguments) -> None:
        """Go on in the background, where the caller's cancellation cannot stop it."""
        lease = self._lease
        if self._has_ended or lease._is_released:
            return
        self._has_ended = True
        # There is no deadline: a claim does not expire in an outage.
        request = {**self._claim, **arguments}
        client = self._client
        trace = None if client._on_call is None else Trace(client._on_call, "queue_give_back")
        answer = client._session.post("queue_give_back", request, math.inf, trace=trace)
        lease._end_with_claim()
        self._giving_back = client._resources.spawn(self._given_back(answer, trace), REVOKING)

    async def _given_back(self, answer: asyncio.Future[Result], trace: Trace | None) -> None:
        try:
            with trace or contextlib.nullcontext():
                self._warn_if_dead(await answer)
        except ClaimGone:
            self._lease._report_loss()
        except QuorateError as error:
            is_outage = is_temporary(error) or self._client.state == "closed"
            report = log.info if is_outage else log.warning
            report("%s may return only after its ttl: %s", self._key, error)

    def _warn_if_dead(self, result: Result) -> None:
        if result.get("dead"):
            message = "%s has failed %d times, and was moved to the queue for dead items"
            log.warning(message, self._key, self.attempts)


def _describe(error: BaseException | str) -> str:
    if isinstance(error, BaseException):
        error = "".join(traceback.format_exception_only(error)).strip()
    return str(error)[:ERROR_CHARACTERS].encode(errors="replace").decode()
