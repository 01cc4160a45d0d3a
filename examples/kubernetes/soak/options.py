"""The command line."""

import argparse
import os
import random
import re
import shutil
from dataclasses import dataclass

from machine import TARGET
from runner import new_parser
from soak.schedule import EVENTS

# The commit of 0.8.0.
OLD_COMMIT = "220aca84"
UNIT_SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}


@dataclass
class Options:
    """What the user has asked for."""

    seconds: float
    seed: int
    old_binary: str
    once: list[str] | None
    keep: bool


def parse_options(description: str) -> Options:
    """Exits with 2 if the command line is wrong."""
    parser = new_parser(description)
    parser.epilog = f"The events are: {', '.join(EVENTS)}."
    parser.add_argument("duration", nargs="?", type=seconds, help="such as 90m or 3d (default: 2h)")
    parser.add_argument(
        "--seed",
        type=int,
        default=random.randrange(1_000_000),
        metavar="N",
        help="chooses the events and their order (default: a random one)",
    )
    parser.add_argument(
        "--from",
        dest="old",
        default=str(TARGET / "released" / f"quorate-{OLD_COMMIT}"),
        metavar="OLD_BINARY",
        help="the version to upgrade from (default: 0.8.0, in target/released)",
    )
    parser.add_argument(
        "--once", nargs="*", metavar="EVENT", help="run these events once, or all, and then end"
    )
    given = parser.parse_args()
    for name in given.once or []:
        if name not in EVENTS:
            parser.error(f"{name} is not an event; choose from {', '.join(EVENTS)}")
    if given.once is not None and given.duration:
        parser.error("give either a duration or --once")
    old_binary = shutil.which(given.old)
    if old_binary is None:
        parser.error(
            f"{given.old} is not a program: run `tests/released/build`, "
            "or name an older quorate with --from"
        )
    duration = given.duration or seconds("2h")
    return Options(duration, given.seed, os.path.abspath(old_binary), given.once, given.keep)


def seconds(text: str) -> float:
    """Parses a duration."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([smhd])", text)
    if match is None or float(match[1]) == 0:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a positive number with s, m, h or d, such as 90m"
        )
    return float(match[1]) * UNIT_SECONDS[match[2]]
