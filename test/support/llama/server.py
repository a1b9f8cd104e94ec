"""Runs llama-server on loopback, without access to a model hub."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx

from cloudless.testing.addresses import free_port
from cloudless.testing.fixtures.starting import until_started
from cloudless.testing.missing import missing

PREFIX = Path(__file__).resolve().parents[3] / "build/llama"


@contextmanager
def running_llama(log: Path) -> Iterator[str]:
    """Yields the URL of its OpenAI-compatible API."""
    if not (PREFIX / "model.gguf").exists():
        missing("llama-server and its model: run scripts/install-llama")
    port = free_port()
    argv = [str(PREFIX / "bin/llama-server"), "--model", str(PREFIX / "model.gguf"), "--offline", "--no-webui"]
    # With several threads, it spins while another process has one of the cores.
    argv += ["--host", "127.0.0.1", "--port", str(port), "--threads", "1", "--parallel", "1", "--ctx-size", "2048"]
    url = f"http://127.0.0.1:{port}/v1"
    with log.open("wb") as output, subprocess.Popen(argv, stdout=output, stderr=output) as process:
        try:
            until_started(
                process,
                lambda: httpx.get(f"{url}/health", trust_env=False).is_success,
                log=log,
                retry=(httpx.TransportError,),
            )
            yield url
        finally:
            process.kill()
