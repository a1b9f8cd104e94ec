import asyncio
import sys

from cloudless.testing.changes.exposure.sequence import run_seed

for seed in sys.argv[1:]:
    sys.stdout.write(f"seed {seed}: {dict(asyncio.run(run_seed(int(seed), trace=print)))}\n")
