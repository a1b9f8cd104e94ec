"""Searches once for a fabric's coordinators, for programs that keep no session: clients, and other coordinators."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import random
from collections.abc import Collection, Sequence

from cloudless.discovery import choice
from cloudless.discovery.probe import coordinator_at
from cloudless.identity.credentials import Credentials


async def search(
    known: Sequence[str], credentials: Credentials, *, methods: Collection[str], wanted: int = 1
) -> dict[str, str]:
    """Searches for coordinators, and returns their verified addresses by id. `known` are the addresses so far.

    It returns once `wanted` coordinators are found, or after at most eight seconds.
    """
    found: dict[str, str] = {}
    enough = asyncio.Event()

    async def verify(address: str) -> None:
        """Records the address if a coordinator of the fabric answers there, and signals when enough have."""
        if name := await coordinator_at(
            address, roots_pem=credentials.bundle_pem, trust_domain=credentials.trust_domain
        ):
            found.setdefault(name, address)
        if len(found) >= wanted:
            enough.set()

    async def verify_all(hints: Sequence[str]) -> None:
        await asyncio.gather(*map(verify, choice.to_verify(hints, known=(), jitter=random.random)))

    async def run() -> None:
        """Verifies candidate addresses on localhost, and then those from mDNS if more are needed."""
        if choice.LOCALHOST in methods:
            await verify_all(choice.on_localhost(known))
        if choice.MDNS in methods and choice.any_on_lan(known) and not enough.is_set():
            with contextlib.suppress(OSError, ModuleNotFoundError):  # no multicast, or no zeroconf
                mdns = await asyncio.to_thread(importlib.import_module, "cloudless.discovery.mdns")
                await verify_all(await mdns.query(choice.fabric_tags(credentials.history_pem)))

    running = asyncio.ensure_future(run())
    running.add_done_callback(lambda _: enough.set())
    try:
        await enough.wait()
        if running.done():
            running.result()
    finally:
        running.cancel()
    return dict(found)
