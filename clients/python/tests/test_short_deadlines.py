"""The client finds a node that serves it, even if every caller gives up early."""

import asyncio
import contextlib

import pytest
from manual_node import manual_node
from sites import sites

import quorate


@pytest.mark.parametrize("ignored", ["hello", "watch"])
async def test_brief_watches_leave_a_silent_node(ignored):
    async with (
        manual_node() as silent,
        manual_node() as other,
        quorate.connect([silent.address, other.address]) as db,
    ):
        silent.held = {ignored, "unwatch"}
        while not other.all("watch"):
            changes = db.watch("a", from_revision=1)
            await asyncio.sleep(0.05)
            await changes.aclose()
            await asyncio.sleep(0.7)


async def test_sessionless_writes_reach_a_far_leader():
    async with sites() as (leader, _, near):
        near.delay = 0.1
        async with quorate.connect(near.address, sessionless=True, relay=False) as db:
            while "put" not in leader.requests:
                with contextlib.suppress(quorate.QuorateError):
                    await db.within(0.05).put("a", "")
                await asyncio.sleep(0.2)
