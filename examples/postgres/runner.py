"""What both scripts share: the command line, the event log and the cleanup."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from machine import ExampleError

Steps = Callable[[Path, ExitStack], None]

STARTED = time.monotonic()
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def say(text: str) -> None:
    """Prints a line of the event log."""
    print(f"{time.monotonic() - STARTED:5.1f} s  {text}", flush=True)


def run(steps: Steps, directory: Path) -> None:
    """Runs the example, and stops every process no matter how the example ends."""
    with ExitStack() as cleanup:
        try:
            steps(directory, cleanup)
        finally:
            # A second Ctrl-C must not interrupt the cleanup.
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)


def main(description: str, steps: Steps, success: str) -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--keep", action="store_true", help="keep the configurations and logs")
    keep = parser.parse_args().keep
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix="quorate-postgres-"))
    # PostgreSQL may run as another user, which must reach its own subdirectory.
    directory.chmod(0o711)
    try:
        run(steps, directory)
        say(f"OK: {success}")
        return 0
    except KeyboardInterrupt:
        say("interrupted; all servers are stopped")
        return 130
    except (ExampleError, OSError) as error:
        print(f"failed: {error}", file=sys.stderr)
        keep = keep or any(directory.glob("*.log"))
        return 1
    finally:
        if keep:
            print(f"the configurations and logs are in {directory}", file=sys.stderr)
        else:
            shutil.rmtree(directory)
