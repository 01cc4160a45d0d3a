"""The ledger's balances add up, and each payment is made at most once."""

from __future__ import annotations

import http.client
import itertools
import json
import random
import signal
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
from cargo_projects import PROGRAMS, pin_versions, run_in
from collector import Collector

from support import (
    PATIENCE_SECONDS,
    Cluster,
    Program,
    copy_out,
    free_port,
    readme_commands,
    through_faults,
    wait_until,
)

OPENING = {"ann": 100, "bob": 100, "eve": 9}


class Ledger:
    """One running copy of the service."""

    def __init__(self, program: Program, port: int) -> None:
        self.program = program
        self.port = port

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Send one request. Return the status, and the body if it is JSON."""
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, PATIENCE_SECONDS)) as link:
            text = None if body is None else json.dumps(body)
            link.request(method, path, text, {"Content-Type": "application/json"})
            answer = link.getresponse()
            is_json = answer.getheader("Content-Type") == "application/json"
            return answer.status, json.load(answer) if is_json else None

    def insist(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Repeat a request after each 503, as the README says."""

        def answered() -> tuple[int, Any] | None:
            answer = self.ask(method, path, body)
            return None if answer[0] == 503 else answer

        return wait_until(answered, f"an answer to {method} {path}")

    def pay(self, name: str, payer: str, payee: str, amount: int) -> tuple[int, str]:
        """Return the status and the outcome of a payment."""
        payment = {"from": payer, "to": payee, "amount": amount}
        status, receipt = self.insist("PUT", f"/payments/{name}", payment)
        return status, receipt["outcome"]

    def open_accounts(self) -> None:
        """Open the accounts with their first balances."""
        for name, balance in OPENING.items():
            self.insist("PUT", f"/accounts/{name}", balance)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    copy = copy_out("ledger", tmp_path_factory.mktemp("ledger"))
    pin_versions(copy)
    run_in(copy, "bash", "-euc", readme_commands(copy)[0])
    return copy


@contextmanager
def started(folder: Path, cluster: Cluster, **variables: str) -> Iterator[Ledger]:
    with free_port() as port:
        address = {"LEDGER_ADDRESS": f"127.0.0.1:{port}"}
        with Program([PROGRAMS / "ledger"], folder, cluster, address | variables) as program:
            ledger = Ledger(program, port)
            wait_until(lambda: ledger.ask("GET", "/settings"), "the service")
            yield ledger


def pay_at_random(
    copies: list[Ledger], seed: int, paid: list[tuple[str, str, int]], stop: threading.Event
) -> None:
    """Send each payment to both copies, which must give the same answer."""
    chance = random.Random(seed)
    for number in itertools.count():
        if stop.wait(0.02):
            return
        payer, payee = chance.sample(sorted(OPENING), 2)
        payment = (payer, payee, chance.randint(1, 60))
        ((status, outcome),) = {copy.pay(f"{seed}-{number}", *payment) for copy in copies}
        assert (status, outcome) in [(200, "paid"), (422, "too_little_money")]
        if status == 200:
            paid.append(payment)
        _, balances = copies[0].insist("GET", "/accounts")
        assert sum(balances.values()) == sum(OPENING.values()), balances
        assert min(balances.values()) >= 0, balances


def test_the_balances_add_up_through_faults(folder: Path) -> None:
    paid: list[tuple[str, str, int]] = []
    stop = threading.Event()
    with Cluster() as cluster, started(folder, cluster) as one, started(folder, cluster) as other:

        def during_outage() -> None:
            assert other.ask("GET", "/settings")[0] == 200
            # This waits for the client's deadline, so the payments in flight get 503 too.
            assert one.ask("GET", "/accounts")[0] == 503

        assert one.ask("GET", "/settings")[0] == 503
        cluster.start()
        one.open_accounts()
        with ThreadPoolExecutor(8) as pool:
            payers = [pool.submit(pay_at_random, [one, other], it, paid, stop) for it in range(8)]
            try:
                through_faults(cluster, lambda: len(paid), 0, during_outage)
            finally:
                stop.set()
                for payer in payers:
                    payer.result()

        expected = Counter(OPENING)
        for source, target, amount in paid:
            expected[source] -= amount
            expected[target] += amount
        assert other.insist("GET", "/accounts") == (200, dict(expected))
        assert one.program.stop() == 0
        assert other.program.stop(signal.SIGINT) == 0


def test_settings_follow_their_key_and_receipts_are_final(folder: Path) -> None:
    with Cluster() as cluster, started(folder, cluster) as ledger:
        cluster.start()
        ledger.open_accounts()
        assert ledger.insist("PUT", "/accounts/eve", 1_000)[0] == 409
        assert ledger.pay("1", "eve", "bob", 50) == (422, "too_little_money")
        assert ledger.pay("2", "ann", "eve", 50) == (200, "paid")
        assert ledger.pay("3", "ann", "nobody", 1) == (422, "no_such_recipient")

        lower = {"largest_payment": 20}
        assert ledger.insist("PUT", "/settings", lower)[0] == 204
        wait_until(lambda: ledger.ask("GET", "/settings") == (200, lower), "the new settings")
        with cluster.connect() as db:
            db.put("config/ledger", '{"largest_payment": "many"}')
        wait_until(lambda: "stay as they were" in ledger.program.output(), "a warning")
        assert ledger.pay("4", "ann", "bob", 21) == (422, "above_the_limit")

        assert ledger.pay("1", "eve", "bob", 50) == (422, "too_little_money")
        assert ledger.pay("2", "ann", "eve", 50) == (200, "paid")
        assert ledger.pay("2", "ann", "eve", 5)[0] == 409
        assert ledger.insist("GET", "/payments/2")[1]["outcome"] == "paid"
        assert ledger.insist("GET", "/accounts")[1] == {"ann": 50, "bob": 100, "eve": 59}


def test_calls_are_spans_of_their_requests(folder: Path) -> None:
    with (
        Collector() as collector,
        Cluster() as cluster,
        started(folder, cluster, **collector.variables) as ledger,
    ):
        cluster.start()
        assert ledger.insist("PUT", "/accounts/secret", 1)[0] == 201
        assert ledger.insist("GET", f"/payments/{'secret' * 1_000}")[0] == 500
        assert ledger.program.stop() == 0
    assert collector.calls() >= {
        ("PUT /accounts/{name}", "compare_and_swap", "done"),
        ("GET /payments/{id}", "get", "too_large"),
    }
    assert not collector.shows("secret")


def test_it_stops_cleanly_without_a_cluster(folder: Path) -> None:
    with Cluster() as cluster, started(folder, cluster) as ledger:
        assert ledger.program.stop() == 0


def test_clippy_finds_nothing(folder: Path) -> None:
    # `cargo clippy` would check all dependencies again, whereas this reuses their build.
    as_clippy = {"RUSTC_WORKSPACE_WRAPPER": "clippy-driver"}
    run_in(folder, "cargo", "rustc", "--", "--deny=warnings", variables=as_clippy)
