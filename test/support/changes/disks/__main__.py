"""Replays the sequence of one seed, and prints its steps."""

import sys
import tempfile
from pathlib import Path

from cloudless.testing.changes.disks.sequence import run

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        run(Path(directory), int(sys.argv[1]), trace=lambda line: print(line, flush=True))
