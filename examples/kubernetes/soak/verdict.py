"""The results of the checks, and their table."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

SHOWN_FAULTS = 5


class Result(Enum):
    """How a check has ended."""

    PASSED = "passed"
    FAILED = "FAILED"
    UNKNOWN = "not judged"


@dataclass
class Verdict:
    """One row of the table."""

    claim: str
    result: Result
    evidence: str


def judge(claim: str, faults: Sequence[str], evidence: str) -> Verdict:
    """Returns a failure with the first faults, or else a pass with the evidence."""
    if not faults:
        return Verdict(claim, Result.PASSED, evidence)
    lines = list(faults[:SHOWN_FAULTS])
    if len(faults) > len(lines):
        lines.append(f"and {len(faults) - len(lines)} more")
    return Verdict(claim, Result.FAILED, "\n".join(lines))


def print_table(verdicts: Sequence[Verdict]) -> None:
    """Prints a row for each verdict."""
    width = max(len(verdict.claim) for verdict in verdicts)
    print()
    for verdict in verdicts:
        start = f"{verdict.claim:{width}}  {verdict.result.value:10}  "
        print(start + verdict.evidence.strip().replace("\n", "\n" + " " * len(start)))
    print(flush=True)
