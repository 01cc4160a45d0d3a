"""A worker with the client of 0.9.0 shares a queue and a lock with one of today."""

import os
import subprocess
import sys
from pathlib import Path

from quorate import Txn, sync

RELEASED_COMMIT = "4b7be698"
JOBS = 40
WORKER = """
import sys
from quorate import Txn, sync, transport

with sync.connect(sys.argv[1]) as db:
    assert transport.CLIENT_NAME.endswith("/0.9.0"), "this is not the released client"
    jobs = db.queue("jobs")
    jobs.put("delayed by the old client", delay=600)
    for _ in range(int(sys.argv[2])):
        with jobs.take(wait=50) as job, db.lock("total"):
            db.put("total", db.get("total").json() + 1)
            job.acknowledge(Txn().increment(f"done/{job.text}"))
"""


def test_each_job_is_done_once_under_the_lock_and_none_early(endpoints, tmp_path):
    root = Path(__file__).parents[3]
    archive = ["git", "-C", root, "archive", f"{RELEASED_COMMIT}:clients/python", "quorate"]
    subprocess.run(["tar", "-x"], input=subprocess.check_output(archive), cwd=tmp_path, check=True)
    command = [sys.executable, "-c", WORKER, endpoints, str(JOBS // 2)]
    with sync.connect(endpoints) as db, db.watch("done/") as done:
        jobs = db.queue("jobs")
        db.put("total", 0)
        jobs.put("delayed by the new client", delay=600)
        for job in range(JOBS):
            jobs.put(job)
        with subprocess.Popen(command, cwd=tmp_path, env={**os.environ, "PYTHONPATH": ""}) as old:
            done.next(wait=50)
            for _ in range(JOBS // 2):
                with jobs.take(wait=50) as job, db.lock("total"):
                    db.put("total", db.get("total").json() + 1)
                    job.acknowledge(Txn().increment(f"done/{job.text}"))
        assert old.returncode == 0
        counts = {entry.key.decode(): entry.json() for entry in db.scan("done/")}
        assert counts == {f"done/{job}": 1 for job in range(JOBS)}
        assert (db.get("total").json(), jobs.counts()) == (JOBS, (0, 0, 2))
