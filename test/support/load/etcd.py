"""Benchmarks etcd for comparison, using h2load, which has less overhead than any Python client."""

from __future__ import annotations

import json
import os
import struct
import subprocess
from pathlib import Path

from cloudless.coordinator.etcd.api import rpc_pb2


def etcd_commits(directory: Path, in_flight: int, seconds: float, leader: str) -> dict[str, float]:
    """Measures 200-byte puts over plaintext gRPC at `leader` (host:port). Returns `per_s`, `p50_ms`, `p99_ms` and
    `max_ms`. The duration is in whole seconds, and h2load writes its files to `directory`."""
    message = rpc_pb2.PutRequest(key=b"k" * 16, value=b"v" * 184).SerializeToString()
    body, log = directory / "put.bin", directory / f"h2load-{in_flight}.log"
    body.write_bytes(b"\0" + struct.pack(">I", len(message)) + message)
    log.unlink(missing_ok=True)  # h2load appends
    clients = max(1, in_flight // 64)
    argv = ["h2load", "-D", str(int(seconds)), "-c", str(clients), "-m", str(in_flight // clients), "-t", "1"]
    argv += ["-d", str(body), "-H", "content-type: application/grpc", "-H", "te: trailers", "--log-file", str(log)]
    subprocess.run([*argv, f"http://{leader}/etcdserverpb.KV/Put"], check=True, capture_output=True)
    rows = [line.split("\t") for line in log.read_text().splitlines()]
    latencies = sorted(int(took) / 1000 for _, status, took in rows if status == "200")
    return {
        "per_s": round(len(latencies) / int(seconds)),
        "p50_ms": round(latencies[len(latencies) // 2], 3),
        "p99_ms": round(latencies[int(len(latencies) * 0.99)], 3),
        "max_ms": round(latencies[-1], 3),
    }


def etcd_leader(endpoints: list[str]) -> str:
    """The endpoint (host:port) of the leader."""
    argv = ["etcdctl", f"--endpoints={','.join(endpoints)}", "endpoint", "status", "-w", "json"]
    rows = json.loads(subprocess.check_output(argv, env={"ETCDCTL_API": "3", "PATH": os.environ["PATH"]}))
    return str(next(r["Endpoint"] for r in rows if r["Status"]["header"]["member_id"] == r["Status"]["leader"]))
