"""The programs in `examples/` run."""

import asyncio
import sys
from pathlib import Path

from manual_node import manual_node

EXAMPLES = Path(__file__).parents[1] / "examples"


async def test_frozen_leader_reports_an_outage():
    async with manual_node("put") as node:
        command = [sys.executable, EXAMPLES / "frozen_leader.py", node.address, "60"]
        program = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        try:
            assert await program.stdout.readline() == b"writing for 60 s\n"
            assert b"writes began to fail at" in await program.stdout.readline()
            node.held.clear()
            assert b"writes failed for" in await program.stdout.readline()
        finally:
            program.kill()
            await program.communicate()
