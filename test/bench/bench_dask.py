"""2,000 texts through all-MiniLM-L6-v2: Dask on Cloudless and `cloudlessctl map -N`, against a local process pool.

Each side has one process for each core, and each process loads the model once. The fabric has one node on the same
cores. It starts warm: the node has its image, and one turn that does not count has filled the caches of packages.

The whole time is that of the command, with all start-up: Python, sending packages and model, and starting containers
and workers. The time once ready runs from the moment when all processes are up, before they load the model, to the last
result. For `map`, that is from the start of the first item's script to the end of the last. Both have the target.

A vector is an array. Dask pickles each number of a list on its own, which takes longer than the model.

Needs root for containers, a package index, and the model from Hugging Face. ROUNDS and TEXTS change the sizes.
"""

from __future__ import annotations

import json
import math
import os
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import numpy as np

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.bench import RESULTS, Report, sample
from cloudless.testing.fabric import running_fabric

ROUNDS = int(os.environ.get("ROUNDS", "3"))
TEXTS = int(os.environ.get("TEXTS", "2000"))
CORES = len(os.sched_getaffinity(0))
TARGET = 1.15
ROOT = Path(__file__).parents[2]
PACKAGES = RESULTS.parent / "peers/embedding"
REQUIREMENTS = ("onnxruntime", "tokenizers<1", f"numpy=={np.__version__}")
DOWNLOAD = """
import shutil, sys, huggingface_hub
for name in ("onnx/model.onnx", "tokenizer.json"):
    shutil.copyfile(huggingface_hub.hf_hub_download("Xenova/all-MiniLM-L6-v2", name), name.split("/")[-1])
"""
MODEL = """
import functools
import numpy, onnxruntime, tokenizers

@functools.cache
def model():
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    tokenizer = tokenizers.Tokenizer.from_file("tokenizer.json")
    tokenizer.no_padding()
    return tokenizer, onnxruntime.InferenceSession("model.onnx", options)

def embed(text):
    tokenizer, session = model()
    ids = numpy.array([tokenizer.encode(text).ids])
    inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
    return session.run(None, inputs)[0][0].mean(axis=0)

def embed_all(texts):
    return list(map(embed, texts))
"""
# Each prints lines of JSON with a start, an end, and vectors.
PROGRAM = """
import json, sys, time
from embedding import embed, embed_all
{imports}
texts = sys.stdin.read().splitlines()
with {pool}:
    {wait}
    began = time.time()
    vectors = {work}
    print(json.dumps([began, time.time(), [each.tolist() for each in vectors]]))
"""
CHUNKS = "[texts[at : at + 25] for at in range(0, len(texts), 25)]"
DASK = {
    "imports": "from cloudless.dask import Cluster",
    "pool": "Cluster() as cluster, cluster.get_client() as client",
    "wait": f"cluster.wait_for_workers({CORES}); client.run(embed_all, [])",
}
SCRIPTS = {
    "local.py": PROGRAM.format(
        imports="from concurrent.futures import ProcessPoolExecutor",
        pool=f"ProcessPoolExecutor({CORES}) as pool",
        wait="pool.submit(embed_all, []).result()",
        work="list(pool.map(embed, texts))",
    ),
    "each.py": PROGRAM.format(**DASK, work="client.gather(client.map(embed, texts))"),
    "chunks.py": PROGRAM.format(**DASK, work=f"sum(client.gather(client.map(embed_all, {CHUNKS})), [])"),
    "item.py": "import json, sys, time\nfrom embedding import embed_all\nbegan = time.time()\n"
    "vectors = embed_all(sys.stdin.read().splitlines())\n"
    "print(json.dumps([began, time.time(), [each.tolist() for each in vectors]]))\n",
}


def make_project(directory: Path, environment: dict[str, str]) -> None:
    if not PACKAGES.exists():
        pip = [sys.executable, "-m", "pip", "install", "-q", f"--target={PACKAGES}", *REQUIREMENTS, "huggingface_hub"]
        subprocess.run([*pip, "-c", ROOT / "constraints/constraints.txt"], check=True)  # they hide those of Cloudless
    directory.mkdir()
    subprocess.run([sys.executable, "-c", DOWNLOAD], cwd=directory, env=environment, check=True)
    for name, text in (SCRIPTS | {"embedding.py": MODEL, "requirements.txt": "\n".join(REQUIREMENTS)}).items():
        (directory / name).write_text(text)


def make_texts() -> str:
    """Returns distinct lines of 60 words from the manual, as long as a paragraph."""
    words = [each for each in (ROOT / "docs/concepts.md").read_text().split() if each.isalpha()]
    choose = random.Random(0).choices
    return "".join(" ".join(choose(words, k=60)) + "\n" for _ in range(TEXTS))


def timed(command: list[str], fabric: LocalFabric, **options: object) -> tuple[float, float, np.ndarray]:
    """Returns the whole time, the time once ready, and the vectors."""
    began = time.perf_counter()
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=900, **options)
    whole_s = time.perf_counter() - began
    assert done.returncode == 0, done.stderr
    starts, ends, parts = zip(*map(json.loads, done.stdout.splitlines()), strict=True)
    fabric.wait_for(lambda: not fabric.get("replicas"), what="the end of the warm containers", timeout_s=120)
    return whole_s, max(ends) - min(starts), np.concatenate(parts)


def main() -> None:
    node = AgentPlan("node", 1, settings={"owner-cpu": str(CORES), "owner-dedicated": "true"})
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as scratch,  # /tmp may be in memory
        running_fabric(Path(scratch), tag="bdsk", agents=[node]) as fabric,
    ):
        environment = os.environ | {"PYTHONPATH": str(PACKAGES), "CLOUDLESS_CONFIG": str(fabric.context_file)}
        environment |= {"OMP_NUM_THREADS": "1", "HF_HUB_DISABLE_TELEMETRY": "1"}
        make_project(project := Path(scratch, "project"), environment)
        mapping = [str(fabric.programs / "cloudlessctl"), "map", "--pipe", "-N", str(math.ceil(TEXTS / CORES)), "-k"]
        sides = {
            "local pool": [sys.executable, "local.py"],
            "Dask, a task a text": [sys.executable, "each.py"],
            "Dask, 25 texts a task": [sys.executable, "chunks.py"],
            "map -N": [*mapping, "--", "python", "item.py"],
        }
        texts, turns = make_texts(), {name: [] for name in sides}
        for turn in range(ROUNDS + 1):
            given = texts if turn else "".join(texts.splitlines(keepends=True)[:CORES])
            for name, command in sides.items():
                turns[name].append(timed(command, fabric, input=given, cwd=project, env=environment))
                np.testing.assert_allclose(turns[name][-1][2], turns["local pool"][-1][2], atol=1e-5)
    report = Report("dask", f"{TEXTS:,} texts through all-MiniLM-L6-v2 on {CORES} cores, {ROUNDS} turns")
    for at, what in enumerate(("whole", "once ready")):
        samples = {name: sample([each[at] for each in measured[1:]], "s") for name, measured in turns.items()}
        report.row(f"{what}: local pool", base := samples.pop("local pool"))
        for name, own in samples.items():
            report.row(
                f"{what}: {name}", own, base=base, bar=f"at most {TARGET}", met=own.median <= TARGET * base.median
            )
    report.write()


if __name__ == "__main__":
    main()
