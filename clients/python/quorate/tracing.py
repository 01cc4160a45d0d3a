"""Reports calls to the program's `on_call` hook."""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable
from dataclasses import dataclass
from types import TracebackType
from typing import Literal, TypeAlias

from .calls import Call
from .errors import Lost, NotExecuted, Unknown
from .transport import log

Outcome: TypeAlias = Literal["done", "refused", "unknown", "cancelled"]


@dataclass(frozen=True, slots=True)
class CallReport:
    """A call that has ended. It has no key, value or message, because those can hold secrets.

    The `outcome` is `done`, `refused`, `unknown` or `cancelled`. A cancelled write may still be
    executed. Locks and queues report the calls that they make. Watches, waiting and renewals are
    left out. Without a hook, tracing allocates nothing and reads no clock.

    The hook runs with the caller's context variables, so a span that it makes is a child of the
    caller's. An exception in the hook is logged, and the call ends as it would have. The hook must
    not block or call the client: the blocking client runs it on its own thread for locks, queues,
    views and leases.
    """

    operation: str
    """Its name in the protocol, such as `put`."""
    duration: float
    """In seconds."""
    attempts: int
    """How often it was sent to a node."""
    outcome: Outcome
    code: str | None
    """Why it was refused."""


Hook: TypeAlias = Callable[[CallReport], object]


def check_hook(hook: Hook | None) -> None:
    """Refuse a hook that would never run."""
    if hook is not None and (not callable(hook) or inspect.iscoroutinefunction(hook)):
        raise TypeError("`on_call` must be a plain function: it is not awaited")


class Trace:
    """Measures one call, and reports it at the end of its `with` block."""

    __slots__ = ("_hook", "_operation", "_started_at", "call")

    def __init__(self, hook: Hook, operation: str) -> None:
        self.call: Call | None = None
        """Set once the arguments have been accepted."""
        self._hook = hook
        self._operation = operation
        self._started_at = time.perf_counter()

    def __enter__(self) -> Trace:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        duration = time.perf_counter() - self._started_at
        attempts = self.call.attempts if self.call else 0
        try:
            self._hook(CallReport(self._operation, duration, attempts, *self._ending(error)))
        except Exception:
            log.exception("the `on_call` hook failed")

    def _ending(self, error: BaseException | None) -> tuple[Outcome, str | None]:
        match error:
            case None:
                return "done", None
            case Unknown():
                return "unknown", None
            case NotExecuted():
                return "refused", error.code
            case Lost():
                return "refused", "lost"
            case Exception() if self.call is None:
                return "refused", "bad_request"
            case _:
                return "cancelled", None
