"""Counters expire and payments are exact, through cancellation, failover and `resolve`."""

import asyncio
import itertools
import os
import pickle
import signal

import pytest
from manual_node import cancelled, manual_node, round_trip

import quorate
from quorate import Txn, sync, testing


async def test_a_counter_keeps_its_first_lease_and_its_place_among_the_writes(endpoints):
    async with quorate.connect(endpoints) as db:
        assert await db.increment("hits", 5, ttl=600) == 5
        lease = (await db.get("hits")).lease
        hits = [db.increment("hits", ttl=ttl) for ttl in (1, None, 1, None)]
        assert await asyncio.gather(*hits) == [6, 7, 8, 9]
        assert (await db.get("hits")).lease == lease != 0
        assert len((await db.call("leases", {}))["leases"]) == 1


async def test_200_concurrent_payments_take_200_requests(endpoints):
    async with quorate.connect(endpoints, deadline=50) as db:
        await db.put("ann", 1_000)
        before = db._session._last_id
        payments = [db.spend("ann", 10, Txn().increment("bob", 10)) for _ in range(200)]
        spent = await asyncio.gather(*payments)
        assert db._session._last_id - before == 200
        assert [bool(one) for one in spent] == [not one.is_short for one in spent]
        assert [one.results[0]["number"] for one in spent if one] == list(range(10, 1_001, 10))
        assert (await db.get("ann")).text == "0"


def test_a_payment_runs_only_the_operations_of_its_outcome(endpoints):
    with sync.connect(endpoints) as db:
        txn = Txn().if_absent("receipt").put("receipt", "1").otherwise().get("receipt")
        missing = db.spend("eve", 0, txn)
        assert (missing.is_short, missing.results, db.get("eve")) == (True, [], None)
        db.put("eve", 9)
        assert db.spend("eve", 50, txn).results == []
        assert db.spend("eve", 4, txn)
        again = db.spend("eve", 4, txn)
        assert (bool(again), again.is_short) == (False, False)
        assert again.results[0]["entry"]["value"] == b"1"
        with pytest.raises(ValueError, match="negative"):
            db.spend("eve", -1)
        assert db.spend("eve", 5)
        assert db.get("eve").text == "0"


@pytest.mark.parametrize("is_short", [False, True])
async def test_a_late_reply_to_a_cancelled_payment_says_whether_it_was_paid(is_short):
    async with manual_node("transaction") as node, quorate.connect(node.address) as db:
        request = await cancelled(node, db.spend("ann", 1))
        await request.succeed(succeeded=True, results=[{}, {"succeeded": is_short, "results": []}])
        await round_trip(db)
        [unknown] = db.unresolved()
        assert (unknown.operation, unknown.key) == ("spend", b"ann")
        assert (await db.resolve(unknown))["succeeded"] is not is_short


async def write_without_followers(cluster, db, account, counter):
    """Pay twice and count once while the followers are stopped. Return the leader and the ends."""
    await db.put(account, 1)
    leader = (await db.status())["node"]
    followers = [process for node, process in cluster._processes.items() if node != leader]
    for process in followers:
        process.send_signal(signal.SIGSTOP)
        # A process runs on until one of its threads has handled the signal.
        await asyncio.to_thread(os.waitpid, process.pid, os.WUNTRACED)
    hasty = db.within(0.2)
    writes = [hasty.spend(account, 1), hasty.spend(account, 1)]
    writes.append(hasty.increment(counter, 7, ttl=600))
    ends = await asyncio.gather(*writes, return_exceptions=True)
    for process in followers:
        process.send_signal(signal.SIGCONT)
    return leader, ends


async def test_another_client_resolves_counters_and_payments_after_a_failover():
    with testing.Cluster(nodes=3) as cluster:
        db = await quorate.connect(cluster.endpoints, deadline=50, relay=False)
        # A write is not executed if its deadline passes before it is sent, or the leader resigns.
        for attempt in itertools.count():
            account, counter = f"ann{attempt}", f"n{attempt}"
            leader, unknowns = await write_without_followers(cluster, db, account, counter)
            assert all(isinstance(end, quorate.QuorateError) for end in unknowns), unknowns
            if all(isinstance(end, quorate.Unknown) for end in unknowns):
                break
        # The writes can commit before this read, after it, or never.
        await db.get(account)
        cluster.kill(leader)
        async with db, quorate.connect(cluster.endpoints, deadline=50) as other:
            first, second, counted = [
                await other.resolve(pickle.loads(pickle.dumps(unknown))) for unknown in unknowns
            ]
            was_paid = (await other.get(account)).text == "0"
            assert bool(first and first["succeeded"]) == was_paid
            assert not (second and second["succeeded"])
            entry = await other.get(counter)
            assert (counted and counted["number"]) == (entry and int(entry.value))
