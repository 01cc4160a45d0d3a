"""The pool of workers makes each report once, and the TypeScript recipes hold."""

from __future__ import annotations

import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from collector import Collector

from quorate import sync
from support import (
    PATIENCE_SECONDS,
    REPOSITORY,
    Cluster,
    Program,
    install,
    readme_commands,
    through_faults,
    wait_until,
)

LEASE_SECONDS = 3
VARIABLES = {"WORKERS": "2", "INTERVAL_MS": "20", "TTL_MS": str(1000 * LEASE_SECONDS)}


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install("workers", tmp_path_factory.mktemp("workers"))


def number_at(db: sync.Client, key: str) -> int:
    entry = db.get(key)
    return int(entry.text) if entry else 0


def worker_count(db: sync.Client) -> int:
    return len(list(db.scan(prefix="workers/")))


def queued(db: sync.Client, name: str) -> list[int]:
    return [int(item.text) for item in db.queue(name).items()]


def assert_each_job_is_in_one_place(db: sync.Client) -> None:
    reports = list(db.scan(prefix="reports/"))
    assert {report.version for report in reports} == {1}
    assert number_at(db, "reports-made") == len(reports)
    made = [int(report.key.removeprefix(b"reports/")) for report in reports]
    everywhere = made + queued(db, "jobs") + queued(db, "jobs-failed")
    assert sorted(everywhere) == list(range(1, number_at(db, "reports-scheduled") + 1))


def test_each_job_takes_effect_once_through_faults(folder: Path, tmp_path: Path) -> None:
    subprocess.run(["npm", "run", "--silent", "bundle"], cwd=folder, check=True)
    # There are no node_modules here.
    shutil.copy(folder / "dist/bundle.cjs", tmp_path)
    command = readme_commands(folder)[1].split()
    with (
        Cluster() as cluster,
        Program(command, folder, cluster, VARIABLES) as plain,
        Program(["node", "bundle.cjs"], tmp_path, cluster, VARIABLES) as bundled,
        Program(command, folder, cluster, VARIABLES) as crashing,
    ):
        programs = (plain, bundled, crashing)
        wait_until(lambda: all("starts" in it.output() for it in programs), "the programs")
        cluster.start()
        with cluster.connect() as db:
            wait_until(lambda: worker_count(db) == 6, "all registrations")
            wait_until(lambda: all("is made" in it.output() for it in programs), "work by all")
            crashing.process.kill()
            through_faults(cluster, lambda: number_at(db, "reports-made"), LEASE_SECONDS)
            wait_until(lambda: 25 in queued(db, "jobs-failed"), "the bad job to be moved")
            wait_until(lambda: db.get("reports/10"), "the retry of a job")
            wait_until(lambda: worker_count(db) == 4, "the survivors' registrations")

            assert plain.stop() == 0
            before = number_at(db, "reports-scheduled")
            wait_until(lambda: number_at(db, "reports-scheduled") > before, "the last scheduler")
            assert bundled.stop(signal.SIGINT) == 0
            assert worker_count(db) == 0
            assert_each_job_is_in_one_place(db)


def test_calls_are_spans(folder: Path) -> None:
    with (
        Collector() as collector,
        Cluster() as cluster,
        Program(["node", "dist/main.js"], folder, cluster, collector.variables) as program,
    ):
        cluster.start()
        with cluster.connect() as db:
            wait_until(lambda: db.get("reports/2"), "two reports")
        assert program.stop() == 0
    assert collector.calls() >= {("schedule", "get", "done"), ("queue_take", "queue_take", "done")}
    assert not any(map(collector.shows, ("reports", "made by")))


def test_it_stops_cleanly_without_a_cluster(folder: Path) -> None:
    with Cluster() as cluster, Program(["node", "dist/main.js"], folder, cluster) as program:
        wait_until(lambda: "starts" in program.output(), "the program")
        assert program.stop() == 0


def test_the_recipes_compile_and_hold(folder: Path) -> None:
    shutil.copy(REPOSITORY / "examples/recipes/recipes.ts", folder)
    subprocess.run(["npm", "run", "--silent", "build"], cwd=folder, check=True)
    with Cluster() as cluster:
        cluster.start()
        with Program(["node", "dist/recipes.js"], folder, cluster) as program:
            assert program.process.wait(PATIENCE_SECONDS) == 0
