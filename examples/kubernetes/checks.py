"""What must be true of the clients' records."""

from collections import Counter
from itertools import pairwise

from clients import LAST_CHANGE, Change, Clients, Watcher
from machine import ExampleError


def check_no_failure(clients: Clients, when: str) -> None:
    """Checks that no request and no watch has failed so far."""
    if failures := clients.failures():
        raise ExampleError("\n".join([f"{len(failures)} requests failed {when}:", *failures[:5]]))


def check_events(clients: Clients) -> None:
    """Checks that each watcher got every acknowledged write once, and all in the same order."""
    for watcher in clients.watchers:
        check_watcher(watcher, [*clients.acknowledged(), LAST_CHANGE])
    # This also covers writes that were executed although their request failed.
    first, second = clients.watchers
    if first.events != second.events:
        differing = sorted(set(first.events) ^ set(second.events))
        raise ExampleError(f"the two watches differ in {differing[:5]}")


def check_watcher(watcher: Watcher, acknowledged: list[Change]) -> None:
    """Checks the events of one watcher."""
    who = f"the watch at {watcher.api.name}"
    if watcher.has_expired:
        raise ExampleError(f"a watch could not be resumed: {watcher.failures[-1]}")
    counts = Counter(change for _, change in watcher.events)
    if missed := [change for change in acknowledged if change not in counts]:
        raise ExampleError(f"{who} missed {len(missed)} events, such as {missed[:5]}")
    if repeated := [change for change, count in counts.items() if count > 1]:
        raise ExampleError(f"{who} repeated {len(repeated)} events, such as {repeated[:5]}")
    for (earlier, _), (later, _) in pairwise(watcher.events):
        if later <= earlier:
            raise ExampleError(f"{who} got revision {later} after {earlier}")
