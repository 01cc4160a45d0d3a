"""The ways in which a call fails: certainly not executed, or with an unknown outcome."""

from __future__ import annotations

import re
from typing import Any

CLOSED = "this client was closed"
OUT_OF_SPACE = "out of space: "
ALL_CLEAR = re.compile(r"[:.] [Nn]othing was done(, retry [^;]*)?")
"""A refusal's words that hold only for the last attempt. An earlier one may have been executed."""

RETRIED = frozenset(
    {"not_leader", "no_leader", "overloaded", "timeout", "session_expired", "unreachable"}
)

REFUSED = frozenset(
    {
        "bad_request",
        "too_large",
        "unauthenticated",
        "permission_denied",
        "compacted",
        "not_found",
        "unsupported",
    }
)


class QuorateError(Exception):
    """The base class of the client's errors.

    They can be pickled.
    """

    def __reduce__(self) -> tuple[Any, ...]:
        # By default pickle calls the constructor with `args`, which subclasses do not accept.
        return (_restore, (type(self), self.args), vars(self))


class NotExecuted(QuorateError):  # noqa: N818 - named after the outcome
    """The request was not executed, and never will be."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        """The kind of refusal, such as `permission_denied`; see docs/reference/protocol.md."""
        self.message = message

    @property
    def may_retry(self) -> bool:
        """Whether the same call may succeed a moment later. Trying again is safe."""
        return self.code in RETRIED


class Compacted(NotExecuted):
    """The requested revision is no longer kept."""

    def __init__(self, message: str, revision: int) -> None:
        super().__init__("compacted", message)
        self.revision = revision
        """The oldest revision that is kept."""


class ClaimGone(NotExecuted):
    """The claim that a request names has ended. Items report this as `Lost`."""


class Unknown(QuorateError):  # noqa: N818
    """A write was executed once or not at all. `Client.resolve` finds out which."""

    def __init__(self, session: int, id: int, reason: str) -> None:  # noqa: A002
        reason = ALL_CLEAR.sub("", reason)
        super().__init__(f"outcome unknown (session {session}, id {id}): {reason}")
        self.session = session
        self.id = id
        self.operation: str | None = None
        """The name of the write in the protocol, such as `put` or `transaction`, or `spend`."""
        self.key: bytes | None = None
        """The key of the write, if it names exactly one."""


class Lost(QuorateError):  # noqa: N818
    """A lease or a lock is no longer held: it was not renewed in time, or it was revoked.

    A write that was sent before the loss may have been executed.
    """


def outcome(code: str, message: str = "") -> str:
    """Return what an error means for a write (docs/reference/protocol.md, section 3)."""
    if code == "overloaded" and message.startswith(OUT_OF_SPACE):
        return "not executed"
    if code in ("not_leader", "no_leader", "overloaded"):
        return "again"
    if code in ("unknown_outcome", "timeout"):
        return "again in doubt"
    if code == "session_expired":
        return "expired"
    # A code of a later version may mean that the write was executed.
    return "not executed" if code in REFUSED else "unknown"


def failed(error: dict[str, object]) -> NotExecuted:
    """Turn a node's error into an exception."""
    code = str(error.get("code", "internal"))
    message = str(error.get("message", ""))
    revision = error.get("revision")
    if code == "compacted" and isinstance(revision, int):
        return Compacted(message, revision)
    if code == "not_found" and revision is not None:
        return ClaimGone(code, message)
    return NotExecuted(code, message)


def closed(reason: str = CLOSED) -> NotExecuted:
    """Return the error of a client that can no longer be used."""
    return NotExecuted("closed", reason)


def is_temporary(error: BaseException) -> bool:
    """Return whether an outage or an overload can explain the error."""
    return isinstance(error, Unknown) or (isinstance(error, NotExecuted) and error.may_retry)


def is_out_of_space(error: NotExecuted) -> bool:
    """Return whether a quota or a full disk has refused a write."""
    return error.code == "overloaded" and error.message.startswith(OUT_OF_SPACE)


def _restore(kind: type[QuorateError], args: tuple[Any, ...]) -> QuorateError:
    return kind.__new__(kind, *args)
