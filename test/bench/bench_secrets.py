"""Calls per second of one coordinator that create a secret, issue an access token and read a value with it, beside the
cheapest read of the API (`WhoAmI`). Each has 64 calls in flight; they take turns, and the rows are their medians.

    .venv/bin/python test/bench/bench_secrets.py [--seconds 1] [--turns 5]
"""

from __future__ import annotations

import argparse
import asyncio
import json
import signal
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import uvloop

from cloudless import contexts
from cloudless.api.v1 import secret_pb2 as pb
from cloudless.api.v1.secret_pb2_grpc import SecretServiceStub
from cloudless.identity.channel import open_channel
from cloudless.identity.credentials import Credentials
from cloudless.testing.bench import RESULTS, Report, cpu_s, sample, start_coordinator
from cloudless.testing.load.grpc_calls import UnaryLoad, latencies_of

API = "/cloudless.api.v1."
IN_FLIGHT = 64
WRITES = 900  # of one turn; a fabric holds 5,000 secrets, and a secret 1,000 tokens
TURNS_MAX = 5
GET_RATIO_MIN = 0.7
BASE, GET = "WhoAmI", "get, token without a use limit"


def create(name: str) -> pb.CreateSecretRequest:
    return pb.CreateSecretRequest(metadata={"name": name}, data={"password": bytes(32)}, audiences=["bench"])


class Bench:
    def __init__(self, address: str, credentials: Credentials, pid: int) -> None:
        self.address, self.credentials, self.pid = address, credentials, pid
        self.per_s: dict[str, list[float]] = defaultdict(list)
        self.server_us: dict[str, list[float]] = defaultdict(list)

    async def measure(
        self, what: str, method: str, requests: Sequence[bytes], *, token: str = "", seconds: float = 0
    ) -> None:
        """Sends each request once; with `seconds`, the first one for so long."""
        load = await UnaryLoad.connect(self.address, self.credentials, API + method, token=token)
        await load.call(requests[0])
        rest, before_s, began_s = iter(requests[1:]), cpu_s(self.pid), time.perf_counter()

        async def caller() -> None:
            for request in rest:
                await load.call(request)

        if seconds:
            calls = len(await latencies_of(load, lambda _: requests[0], in_flight=IN_FLIGHT, seconds=seconds))
        else:
            await asyncio.gather(*(caller() for _ in range(IN_FLIGHT)))
            calls = len(requests) - 1
        self.per_s[what].append(calls / (time.perf_counter() - began_s))
        self.server_us[what].append((cpu_s(self.pid) - before_s) / calls * 1e6)
        load.close()

    async def turn(self, number: int, seconds: float) -> None:
        name = f"read-{number}"
        issue = pb.GenerateAccessTokenRequest(name=name, audience="bench")
        async with open_channel(self.address, self.credentials) as channel:
            stub = SecretServiceStub(channel)
            await stub.CreateSecret(create(name))
            unlimited = (await stub.GenerateAccessToken(issue)).token
            limited = pb.GenerateAccessTokenRequest(name=name, audience="bench", max_uses=WRITES)
            counted = (await stub.GenerateAccessToken(limited)).token
        get, value = "SecretService/GetSecretValue", pb.GetSecretValueRequest(name=name, key="password")
        await self.measure(BASE, "UserService/WhoAmI", [b""], seconds=seconds)
        await self.measure(GET, get, [value.SerializeToString()], token=unlimited, seconds=seconds)
        await self.measure("get, counted use", get, [value.SerializeToString()] * WRITES, token=counted)
        await self.measure("token", "SecretService/GenerateAccessToken", [issue.SerializeToString()] * WRITES)
        creations = [create(f"s-{number}-{each}").SerializeToString() for each in range(WRITES)]
        await self.measure("create", "SecretService/CreateSecret", creations)

    def report(self) -> None:
        report = Report("secrets", f"Secrets: calls per second of one coordinator, {IN_FLIGHT} in flight")
        base = sample(self.per_s[BASE], "/s")
        for what, rates in self.per_s.items():
            met = statistics.median(rates) >= GET_RATIO_MIN * base.median
            bar = f"{GET_RATIO_MIN} x {BASE}" if what == GET else ""
            report.row(what, sample(rates, "/s"), base=base, bar=bar, met=met)
        for what, times in self.server_us.items():
            report.row(f"server CPU: {what}", sample(times, "us"), base=sample(self.server_us[BASE]))
        report.write()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--seconds", type=float, default=1.0, help="of each turn of a read")
    parser.add_argument("--turns", type=int, default=TURNS_MAX, choices=range(1, TURNS_MAX + 1))
    options = parser.parse_args()
    RESULTS.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="secrets-", dir=RESULTS) as directory:
        process, data = start_coordinator(Path(directory))
        try:
            address = json.loads((data / "listen.json").read_text())["api"]
            bench = Bench(address, contexts.load(data / "admin.yaml").get().credentials(), process.pid)
            for number in range(options.turns):
                uvloop.run(bench.turn(number, options.seconds))
        finally:
            process.send_signal(signal.SIGTERM)
            process.wait(20)
    bench.report()


if __name__ == "__main__":
    main()
