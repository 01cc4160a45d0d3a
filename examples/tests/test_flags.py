"""The FastAPI service keeps its limit and its flags through faults, and Python's recipes run."""

import collections
import contextlib
import http.client
import itertools
import json
import os
import shlex
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from collector import Collector

from support import (
    PATIENCE_SECONDS,
    REPOSITORY,
    Cluster,
    Program,
    free_port,
    install,
    readme_commands,
    through_faults,
    wait_until,
)

LIMIT = 5
SETTINGS = {"RATE_LIMIT": str(LIMIT), "RATE_WINDOW_SECONDS": "3600"}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return install("flags", tmp_path_factory.mktemp("flags"))


def ask(port, path, user="nobody", body=None):
    """Return the status and the parsed answer. A request with a body is a PUT."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)
    with contextlib.closing(connection):
        headers = {"X-User": user, "Content-Type": "application/json"}
        connection.request("PUT" if body else "GET", path, body, headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read() or "null")


@contextlib.contextmanager
def service(folder, cluster, **variables):
    with free_port() as port:
        command = shlex.split(readme_commands(folder)[1].replace("8000", str(port)))
        with Program(command, folder, cluster, SETTINGS | variables) as program:
            assert wait_until(lambda: ask(port, "/flags"), "the service") == (200, {})
            yield program, port


@contextlib.contextmanager
def contention(ports):
    """Have each user ask all instances at once, twice as often as allowed. Yield the answers."""
    answers = []
    stopping = threading.Event()
    requests = itertools.count()

    def keep_asking(port):
        while not stopping.wait(0.02):
            user = f"user{next(requests) // (2 * LIMIT)}"
            answers.append((user, ask(port, "/greeting", user)[0]))

    with ThreadPoolExecutor(2 * len(ports)) as pool:
        asking = [pool.submit(keep_asking, port) for port in 2 * ports]
        try:
            yield answers
        finally:
            stopping.set()
        for future in asking:
            future.result()


def switch(writer, reader, is_on):
    wait_until(lambda: ask(writer, "/flags/loud", body=json.dumps(is_on))[0] == 204, "a write")
    wait_until(lambda: ask(reader, "/flags")[1] == {"loud": is_on}, "the other instance's flag")


def test_two_instances_keep_the_limit_and_the_flags_through_faults(folder):
    with (
        Cluster() as cluster,
        service(folder, cluster) as (first, one),
        service(folder, cluster) as (second, two),
    ):

        def during_outage():
            assert ask(two, "/flags") == (200, {"loud": True})
            assert ask(two, "/greeting")[0] == 503

        def served():
            return collections.Counter(user for user, status in list(answers) if status == 200)

        cluster.start()
        switch(one, two, True)
        with contention([one, two]) as answers:
            wait_until(lambda: any(status == 429 for _, status in list(answers)), "a refusal")
            through_faults(cluster, lambda: len(served()), 1, during_outage)
        assert max(served().values()) == LIMIT
        assert {status for _, status in answers} <= {200, 429, 503}
        with cluster.connect() as db:
            assert {bool(counter.lease) for counter in db.scan("rate/")} == {True}
        switch(two, one, False)
        wait_until(lambda: ask(one, "/greeting", "ann") == (200, "Hello, ann."), "a greeting")

        for program, how in ((first, signal.SIGTERM), (second, signal.SIGINT)):
            # After its shutdown, uvicorn raises the signal again.
            assert program.stop(how) in (0, -how)
            assert "running on uvloop" in program.output()
            assert "Application shutdown complete" in program.output()
            assert "Traceback" not in program.output()


def test_calls_are_spans_of_their_requests(folder):
    with (
        Collector() as collector,
        Cluster() as cluster,
        service(folder, cluster, **collector.variables) as (program, port),
    ):
        assert ask(port, "/greeting", "secret")[0] == 503
        cluster.start()
        wait_until(lambda: ask(port, "/greeting", "secret")[0] == 200, "a greeting")
        program.stop()
    assert collector.calls() >= {
        ("GET /greeting", "increment", it) for it in ("unreachable", "done")
    }
    assert not collector.shows("secret")


def test_the_recipes_keep_their_promises():
    with Cluster() as cluster:
        cluster.start()
        variables = {
            "QUORATE_ENDPOINTS": cluster.endpoints,
            "PYTHONPATH": str(REPOSITORY / "clients/python"),
        }
        command = [sys.executable, REPOSITORY / "examples/recipes/recipes.py"]
        printed = subprocess.check_output(command, env={**os.environ, **variables}, text=True)
    assert printed.count(" ok\n") == 9
