"""The parts of long_run.py."""
