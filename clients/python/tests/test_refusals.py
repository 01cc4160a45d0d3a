"""The reason for which a node refuses a connection reaches the program."""

import pytest
from support import SMALL_FILES

import quorate
from quorate import testing


async def test_a_leader_at_its_limit_of_connections_is_quoted_though_followers_answer():
    limits = "[limits]\nconnections_per_address = 1\n[raft]\nelection_timeout_ms = 3000\n"
    with testing.Cluster(nodes=3, more=SMALL_FILES + limits) as cluster:
        async with quorate.connect(cluster.endpoints, deadline=30, relay=False) as db:
            await db.put("a", "1")
            with pytest.raises(quorate.NotExecuted, match="connections_per_address"):
                await quorate.connect(cluster.endpoints, deadline=5, relay=False)


async def test_out_of_space_is_final_and_holds_back_no_delete():
    with testing.Cluster(nodes=1, more=SMALL_FILES + "quota_bytes = 1048576\n") as cluster:
        # A client that retried would not return before the test's time limit.
        async with quorate.connect(cluster.endpoints, deadline=3600) as db:
            with pytest.raises(quorate.NotExecuted, match="out of space"):
                await fill(db)
            await db.delete("0")
            assert await db.get("0") is None


async def fill(db):
    for number in range(100):
        await db.put(str(number), "v" * 100_000)
