"""Runs the shared scenarios in a worker that has inherited its client. See blocking_driver.py."""

import asyncio
import os
import sys
import warnings

from blocking_driver import BlockingDriver
from driver import do, serve

warnings.filterwarnings("ignore", "This process", DeprecationWarning)
driver = BlockingDriver(sys.argv[1])
# The first step connects. Without a buffer, the later ones are left for the child.
asyncio.run(do(driver, sys.stdin.buffer.raw.readline()))
if os.fork() == 0:
    asyncio.run(serve(driver))
else:
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
