"""The pages of a scan when the cluster is recreated between them."""

import pytest

import quorate
from quorate import testing


async def test_a_scan_does_not_use_its_revision_in_another_store():
    with testing.Cluster(more="[limits]\nrange_page_entries = 1\n") as cluster:
        async with quorate.connect(cluster.endpoints, deadline=30) as db:
            await db.put("a", "lost")
            await db.put("b", "lost")
            entries = db.scan("")
            assert (await anext(entries)).value == b"lost"
            cluster.stop()
            cluster.start()
            async with quorate.connect(cluster.endpoints, deadline=30) as other:
                for value in ("first", "at the same revision", "current"):
                    await other.put("b", value)
            with pytest.raises(quorate.Compacted):
                await anext(entries)
