"""Runs the random sequence of one seed, and checks after each step who gets in."""

from __future__ import annotations

import random
import tempfile
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Final

from cloudless.api.v1.convert import from_proto
from cloudless.exposure.audience import Audience, Visitor
from cloudless.testing.changes.exposure.fabric import running
from cloudless.testing.changes.exposure.model import APP, AUDIENCES, COLLEAGUE, DOMAIN, HOSTS, PHONE, STRANGER, Model
from cloudless.testing.changes.exposure.operations import OPERATIONS
from cloudless.testing.changes.guarantees import Breach
from cloudless.testing.changes.sequence import SequenceFailed

STEPS: Final = 25


async def run_seed(seed: int, *, steps: int = STEPS, trace: Callable[[str], None] | None = None) -> Counter[str]:
    """Returns how often each operation ran, and each visitor got in where a stranger did not.
    Every third seed has a proxy's project, which keeps most visitors out.
    Raises SequenceFailed."""
    lines: list[str] = []

    def log(line: str) -> None:
        lines.append(line)
        if trace:
            trace(line)

    with tempfile.TemporaryDirectory() as directory:
        async with running(Path(directory)) as fabric:
            m = Model(fabric, random.Random(seed), log)
            m.files = {name: m.chance.choice(list(AUDIENCES)) for name in m.files}
            for number in range(steps):
                possible = {
                    name: each.weight
                    for name, each in OPERATIONS.items()
                    if each.is_possible(m) and (seed % 3 == 2 or name != "change_proxy")
                }
                name = m.chance.choices(list(possible), list(possible.values()))[0] if number else "deploy"
                log(f"{number}. {name}")
                m.counts[name], m.promised = m.counts[name] + 1, {}
                try:
                    await OPERATIONS[name].run(m)
                    await _check(m)
                except Exception as error:
                    raise SequenceFailed(
                        "\n".join((f"seed {seed}, step {number} ({name}): {error}", *lines))
                    ) from error
            return m.counts


async def _check(m: Model) -> None:
    await m.fabric.serve()
    listed = (await m.fabric.c.call("ListExposures")).exposures
    audiences = {each.host: from_proto(each.audience, Audience) for each in listed}
    for host in HOSTS:
        m.seen[host] = now = await m.visitors(host)
        if unasked := now - m.allowed[host]:
            raise Breach(f"Reach: {sorted(unasked)} got into {host}")
        if m.had_proxy and host != DOMAIN and (outside := now - {COLLEAGUE}):
            raise Breach(f"Reach: {sorted(outside)} got into {host}, past the proxy's allow list")
        if STRANGER not in m.allowed[host] and (removed := now & m.removed):
            raise Breach(f"Reach: {sorted(removed)} got into {host} after the removal")
        able = {name for name in m.clients if name != PHONE or (m.has(PHONE) and m.phone_app == APP)}
        if PHONE in now - able:
            raise Breach(f"Reach: the phone got into {host}, which is not its app's")
        if missing := (m.promised.get(host, frozenset()) & able) - m.removed - now:
            raise Breach(f"Service: {sorted(missing)} did not get into {host}")
        stated = {name for name in able if host in audiences and audiences[host].admits(_as_visitor(m, name))}
        if now != stated and not (m.is_down and now < stated):
            raise Breach(f"Truth: {sorted(now)} got into {host}, and its audience says {sorted(stated)}")
        m.counts.update(f"only the {each}" for each in now if STRANGER not in now)


def _as_visitor(m: Model, name: str) -> Visitor:
    client = m.clients[name]
    return Visitor(client.address, has_device=name == PHONE, user=client.person if m.has(name) else "")
