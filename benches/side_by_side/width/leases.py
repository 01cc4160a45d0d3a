"""Granting, renewing, listing and expiring leases."""

import time
from functools import partial

from aetcd.rpc import rpc_pb2 as pb

from results import Cost
from width.meter import expect
from width.rows import ONE, THREE, rows
from width.target import Target, under

LEASES = (100, 1000)
HOUR = 3600


def grants(target: Target, count: int, ttl: int = HOUR) -> list[int]:
    """Grants leases, 64 at a time."""
    replies = target.calls("Lease/LeaseGrant", [pb.LeaseGrantRequest(TTL=ttl)] * count, 64)
    leases = [reply.ID for reply in replies]
    expect(len(set(leases)), count)
    return leases


def revoke(target: Target, leases: list[int]) -> None:
    """Ends leases, so that the next row starts without them."""
    target.calls("Lease/LeaseRevoke", (pb.LeaseRevokeRequest(ID=it) for it in leases), 64)


def grant_and_revoke(target: Target, size: int) -> Cost:
    """Grants leases, and then revokes them."""
    return target.meter(size).once(lambda: revoke(target, grants(target, size)))


def renew(target: Target, size: int, is_paced: bool) -> Cost:
    """Renews leases on one stream: all at once, or for a second as leases of 10 s need it."""
    leases = grants(target, size)
    # Clients renew after a third of the time to live.
    due = leases[: max(1, size * 3 // 10)] if is_paced else leases
    with target.stream("Lease/LeaseKeepAlive") as (send, replies), target.meter(len(due)) as meter:
        began = time.monotonic()
        for n, lease in enumerate(due):
            if is_paced:
                time.sleep(max(0, began + (n + 1) / len(due) - time.monotonic()))
            send(pb.LeaseKeepAliveRequest(ID=lease))
        expect({next(replies).TTL for _ in due}, {HOUR})
    revoke(target, leases)
    return meter.cost


def cli_list(target: Target, size: int) -> Cost:
    """Lists the leases."""
    leases = grants(target, size)
    cost = target.command_meter().repeat(
        lambda: expect(target.command("lease list").count(b"\n") >= size), size
    )
    revoke(target, leases)
    return cost


def expire(target: Target, size: int) -> Cost:
    """Lets leases with one key each expire."""
    # All keys must be written before the first lease ends. Two other writes each show how long
    # that takes on this machine.
    began = time.monotonic()
    revoke(target, grants(target, size))
    ttl = 2 + int(2 * (time.monotonic() - began))
    first_end = time.monotonic() + ttl
    leases = enumerate(grants(target, size, ttl))
    target.calls(
        "KV/Put", (pb.PutRequest(key=target.draw.key(n), lease=it) for n, it in leases), 64
    )
    with target.stream("Watch/Watch") as (send, replies):
        send(pb.WatchRequest(create_request=under()))
        expect(next(replies).created)
        time.sleep(max(0, first_end - 0.3 - time.monotonic()))
        expect(target.count(), size)
        with target.meter() as meter:
            while meter.units < size:
                meter.units += len(next(replies).events)
    expect(target.count(), 0)
    return meter.cost


ROWS = [
    *rows(THREE, LEASES, "lease", {
        "lease.grant.grpc": grant_and_revoke,
        "lease.renew.grpc": partial(renew, is_paced=False),
        "lease.keep.grpc": partial(renew, is_paced=True),
        "lease.list.cli": cli_list,
    }),
    *rows(ONE, LEASES, "lease", {"lease.expire.grpc": expire}),
]  # fmt: skip
