"""Runs the shared scenarios on uvloop. See driver.py."""

import sys

import uvloop
from driver import Driver, serve

uvloop.run(serve(Driver(sys.argv[1])))
