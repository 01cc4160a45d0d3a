"""Writes with a deadline of 200 ms, and reports each outage. Freeze the leader meanwhile.

Usage: python frozen_leader.py [ENDPOINTS] [SECONDS]
"""

import sys
import time

from quorate import QuorateError, sync

endpoints = sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
seconds = float(sys.argv[2]) if len(sys.argv) > 2 else 20
failing_since: float | None = None

with sync.connect(endpoints) as db:
    print(f"writing for {seconds:g} s", flush=True)
    start = time.monotonic()
    while (elapsed := time.monotonic() - start) < seconds:
        try:
            db.within(0.2).put("frozen-leader/python", f"{elapsed:.1f}")
            if failing_since is not None:
                print(f"writes failed for {elapsed - failing_since:.1f} s", flush=True)
            failing_since = None
        except QuorateError as error:
            if failing_since is None:
                print(f"writes began to fail at {elapsed:.1f} s: {error}", flush=True)
                failing_since = elapsed
        time.sleep(max(0, start + elapsed + 0.1 - time.monotonic()))
if failing_since is not None:
    print(f"writes still fail after {elapsed - failing_since:.1f} s")
