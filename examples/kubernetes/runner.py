"""What the scripts share: the command line, the event log and the cleanup."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from control_plane import PROGRAMS
from machine import ExampleError, Machine, NotInstalledError, find_kubernetes

Steps = Callable[[Machine, ExitStack], None]

STARTED = time.monotonic()
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# The exit code by which Automake and Meson know a skipped test.
SKIPPED = 77


def say(text: str) -> None:
    """Prints a line of the event log."""
    print(f"{time.monotonic() - STARTED:5.1f} s  {text}", flush=True)


def run(steps: Steps, directory: Path) -> None:
    """Runs the example, and stops every process no matter how the example ends."""
    for program in ("kubeadm", *PROGRAMS):
        find_kubernetes(program)
    machine = Machine(directory)
    with ExitStack() as cleanup:
        cleanup.callback(machine.kill_all)
        try:
            steps(machine, cleanup)
        finally:
            # A second Ctrl-C must not interrupt the cleanup.
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)


def new_parser(description: str) -> argparse.ArgumentParser:
    """Returns a parser with the options that every script has."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--keep", action="store_true", help="keep the configurations and logs")
    return parser


def main(description: str, steps: Steps, success: str) -> int:
    """Runs a script that has no options of its own, and returns the exit code."""
    return run_and_report(steps, success, keep=new_parser(description).parse_args().keep)


def run_and_report(steps: Steps, success: str, *, keep: bool) -> int:
    """Runs the steps in a new directory, and returns the exit code."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix="quorate-kubernetes-"))
    try:
        run(steps, directory)
        say(f"OK: {success}")
        return 0
    except NotInstalledError as error:
        print(f"skipped: {error}; see examples/kubernetes/README.md", file=sys.stderr)
        return SKIPPED
    except KeyboardInterrupt:
        say("interrupted; all servers are stopped")
        return 130
    except (ExampleError, OSError) as error:
        print(f"failed: {error}", file=sys.stderr)
        keep = keep or any(directory.glob("*.log"))
        return 1
    except Exception:
        # A mistake in the script must not cost the logs.
        keep = True
        raise
    finally:
        if keep:
            print(f"the configurations and logs are in {directory}", file=sys.stderr)
        else:
            shutil.rmtree(directory)
