"""Writes that are sent as a transaction, but have a result of their own."""

from __future__ import annotations

import operator
from dataclasses import dataclass

from .txn import Committed, Txn
from .wire import Composed, Result


@dataclass(frozen=True, slots=True)
class Spent(Committed):
    """The result of `spend`. It is true if the amount was paid."""

    is_short: bool
    """Whether the conditions held, but the balance did not suffice."""


def payment(key: bytes, amount: int, txn: Txn) -> Composed:
    """Return a transaction that subtracts `amount`, and adds it again if the rest is negative.

    It compares bytes, which nodes of every version can: a minus sign sorts before every digit.
    """
    if operator.index(amount) < 0:
        raise ValueError(f"`amount` must not be negative, but is {amount}")
    given = txn.arguments
    refund = Txn().if_value(key, b"0", "<").increment(key, amount).arguments
    unpaid = {**given, "success": []}
    pay = Txn().if_present(key).increment(key, -amount).arguments
    arguments = {
        "compare": [*given["compare"], *pay["compare"]],
        "success": [*pay["success"], {"transaction": {**refund, "failure": given["success"]}}],
        "failure": [{"transaction": unpaid}],
    }
    return Composed("spend", key, arguments)


def result_of(operation: str | None, ok: Result) -> Result:
    """Return the result of a write as its caller made it, given the cluster's answer."""
    if operation == "spend":
        # In both branches, the nested transaction succeeds only if the balance is too low.
        nested = ok["results"][-1]
        return {
            "succeeded": ok["succeeded"] and not nested["succeeded"],
            "revision": ok["revision"],
            "results": [] if nested["succeeded"] else nested["results"],
            "is_short": nested["succeeded"],
        }
    if ok.get("item"):
        return {**ok, "succeeded": True, "number": ok["item"]["number"]}
    return dict(ok)
