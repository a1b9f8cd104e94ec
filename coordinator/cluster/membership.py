"""Maintains this coordinator's membership.

It completes the join, rediscovers the other coordinators while there is no leader, and detects its own removal.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.aio.tasks import cancel_all
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster import clone_detection, join
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.readiness import Readiness
from cloudless.identity.credentials import Credentials

# After this long without a leader, a coordinator contacts its peers to find the cause.
_ALONE_MS: Final = 1_500
_LOOK_INTERVAL_S: Final = 0.5
_NOTE_RETRY_MS: Final = 60_000
_BEHIND_INTERVAL_S: Final = 2.0
_STANDING_INTERVAL_S: Final = 60.0

log = structlog.get_logger(__name__)


async def keep(
    config: CoordinatorConfig,
    directory: Directory,
    presence: Readiness,
    clock: Clock,
    *,
    credentials: Callable[[], Credentials],
    jitter: Callable[[], float],
) -> None:
    """Completes a join, then runs until cancelled. While there is no leader, it announces this coordinator's address to
    the others and learns whether it was removed, because members do not contact a removed one.

    `credentials` returns the current credentials, and `jitter` a random number from 0 to 1. Raises as
    `join.become_learner` and `join.find_others`.
    """

    def elsewhere() -> list[str]:
        """Returns the API addresses of the other coordinators."""
        return [address for other in directory.others() for address in other.api_addresses]

    if (plan := join.under_way(config)) is not None:
        # Once it is ready, the local log lists this coordinator as a member. That also ends the asking: after a
        # restart, the others may reach this coordinator although it no longer reaches them.
        ready = asyncio.create_task(presence.wait_ready())
        tasks = [ready]
        if directory.own_member:  # otherwise the engine does not manage members
            asking = join.become_learner(
                lambda: [*config.joining.api, *elsewhere(), *plan.coordinators],
                credentials,
                member_address=directory.own_member,
                replaces=config.joining.replaces,
                jitter=jitter,
            )
            tasks.append(asyncio.create_task(asking))
        try:
            await next(asyncio.as_completed(tasks))
            await ready
        finally:
            await cancel_all(tasks)
        await asyncio.to_thread(join.remember_others, config, elsewhere() or plan.coordinators)
        join.completed(config)
    kept = join.remembered_others(config)
    asked_at_ms = note_at_ms = clock.monotonic_ms()
    while True:
        await asyncio.sleep(_LOOK_INTERVAL_S * (0.75 + 0.5 * jitter()))
        others = tuple(elsewhere())
        now_ms = clock.monotonic_ms()
        if presence.ready and others != kept and now_ms >= note_at_ms:
            try:
                await asyncio.to_thread(join.remember_others, config, others)
                kept = others
            except OSError as error:  # a full disk must not stop a coordinator that can still serve reads
                log.warning("member.others_not_noted", cause=str(error))
                note_at_ms = now_ms + _NOTE_RETRY_MS
        if min(presence.leaderless_ms, now_ms - asked_at_ms) >= _ALONE_MS:
            await join.find_others(others or kept, credentials(), member_address=directory.own_member)
            asked_at_ms = clock.monotonic_ms()


async def examine(
    config: CoordinatorConfig,
    directory: Directory,
    presence: Readiness,
    *,
    status: Callable[[], Any],
    credentials: Callable[[], Credentials],
    jitter: Callable[[], float],
) -> None:
    """Periodically asks each other coordinator whether this one is still a member, until cancelled. A known leader is
    no proof: this coordinator may have restarted together with other members that a restore left behind.

    `status` returns the engine's current status; the other arguments are as for `keep`. Raises as
    `join.check_not_left_behind` and `clone_detection.refuse_older`.
    """
    interval_s = _BEHIND_INTERVAL_S
    while True:
        await asyncio.sleep(interval_s * (0.75 + 0.5 * jitter()))
        others = [address for other in directory.others() for address in other.api_addresses]
        if presence.ready:
            interval_s = _STANDING_INTERVAL_S
            await join.check_not_left_behind(others, credentials())
            try:
                await asyncio.to_thread(clone_detection.remember_own, config, directory.own_api)
            except OSError as error:
                log.warning("member.addresses_not_noted", cause=str(error))
        elif status().leader:
            others = others or list(join.remembered_others(config))
            await clone_detection.refuse_older(others, credentials(), config.id, status)
