"""Each example of the README runs as written."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

README = Path(__file__).parents[1].joinpath("README.md").read_text()
EXAMPLES = re.findall(r"```python\n(.*?)```", README, re.DOTALL)


def test_there_are_examples():
    assert len(EXAMPLES) >= 6


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_runs(example, endpoints, tmp_path):
    named = re.sub(r"127\.0\.0\.1:7101[\d.:,]*", endpoints, example)
    file = tmp_path / "test_example.py"
    file.write_text(named)
    runner = [sys.executable, "-m", "pytest", "-q"] if "def test_" in example else [sys.executable]
    done = subprocess.run(
        [*runner, file], capture_output=True, text=True, timeout=60, env=os.environ, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
