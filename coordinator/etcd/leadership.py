"""Elects the leader through an etcd key that is bound to its holder's lease.

The key's create revision is the term: it only increases, and a transaction can compare it. The holder counts its lease
from before the request and shortens it by a tenth, so it steps down by its own clock before etcd releases the key.
Clock rates that differ by more than a tenth cannot corrupt the log: leader-only appends carry their term, and etcd
compares it.
"""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from cloudless.aio.waiting import outcome, wait_for_event
from cloudless.coordinator.engine.single import LEADER_CHANGES, TERM
from cloudless.coordinator.etcd.client import EtcdClient, get, if_created_at, put
from cloudless.coordinator.etcd.layout import Keys
from cloudless.coordinator.etcd.log_throttle import ThrottledLogger
from cloudless.errors import CloudlessError, Unavailable

log = structlog.get_logger(__name__)

_SAFETY: Final = 0.9
_RETRY_S: Final = 0.5
_CATCH_UP_S: Final = 30.0  # timeout for catching up, after which another member may campaign


class Leadership:
    """Campaigns for leadership while `run` is running."""

    def __init__(
        self,
        client: EtcdClient,
        keys: Keys,
        member: str,
        *,
        ttl_ms: int,
        catch_up: Callable[[], Awaitable[object]],
        on_change: Callable[[], None],
    ) -> None:
        """`catch_up` returns when this member has applied everything that was appended before it was elected."""
        self._client = client
        self._keys = keys
        self._member = member
        self._ttl_s = max(1, math.ceil(ttl_ms / 1000))
        self._catch_up = catch_up
        self._on_change = on_change
        self._loop = asyncio.get_running_loop()
        self._deadline_s = 0.0
        self._watchdog: asyncio.TimerHandle | None = None
        self._lost: asyncio.Event = asyncio.Event()
        self._vacant: asyncio.Event = asyncio.Event()
        self._held_term = 0  # term of the leader key, if this member holds it
        self.term = 0  # the term in which this member leads, or 0
        self.holder = ""  # the last observed holder of the key
        self.holder_term = 0
        self._seen_revision = 0  # the etcd revision at which `holder` was observed
        self._throttled_log = ThrottledLogger()
        self._last_holder = ""  # the last holder; kept while the key is vacant

    @property
    def leading(self) -> bool:
        # The deadline check also covers a process that resumes after being suspended past its deadline.
        return self.term > 0 and self._loop.time() < self._deadline_s

    @property
    def elected(self) -> bool:
        """Returns whether this member holds the key; it leads once it has caught up."""
        return self._held_term > 0 and self._loop.time() < self._deadline_s

    def seen(self, holder: str, term: int) -> None:
        """Records from a watch or a read that `holder` has held the key since `term`. Ignores stale reports, because a
        watch can lag far behind."""
        if term < self._seen_revision:
            return
        self._seen_revision = term
        self.holder, self.holder_term = holder, term
        TERM.set(term)
        if holder != self._last_holder:
            self._last_holder = holder
            LEADER_CHANGES.inc()
        if 0 < self._held_term < term:
            self._lost.set()

    def gone(self, revision: int) -> None:
        """Records from a watch or a read that the key was vacant at `revision`."""
        if revision < self._seen_revision:
            return
        self._seen_revision = revision
        self.holder, self.holder_term = "", 0
        self._vacant.set()
        if self._held_term:
            self._lost.set()

    async def run(self) -> None:
        """Campaigns until cancelled, then releases leadership immediately. After a failure, pauses so that others can
        win."""
        while True:
            try:
                await self._campaign()
            except CloudlessError as error:
                self._throttled_log.info("etcd.campaign_failed", error)
                await asyncio.sleep(_RETRY_S)

    async def _campaign(self) -> None:
        """Tries once to take the leader key, and leads until it is lost. If it is taken, waits for its release."""
        began_s = self._loop.time()
        self._vacant.clear()
        lease, ttl_s = await self._client.grant(self._ttl_s)
        try:
            answer = await self._client.txn(
                [if_created_at(self._keys.leader, 0)],
                [put(self._keys.leader, self._member.encode(), lease=lease)],
                [get(self._keys.leader)],
            )
            if not answer.succeeded:
                for pair in answer.responses[0].response_range.kvs:
                    self.seen(pair.value.decode("utf-8", "replace"), pair.create_revision)
                # The watch reports when the key is released; the timeout covers a disconnected watch.
                await wait_for_event(self._vacant, self._ttl_s * 2)
                return
            self._held_term = answer.header.revision
            self._lost.clear()
            self.seen(self._member, self._held_term)
            if self.holder_term != self._held_term:  # late response: the term is already over
                return
            self._extend(began_s + ttl_s * _SAFETY)
            await self._lead(lease, ttl_s)
        finally:
            self._stand_down()
            await self._revoke(lease)

    async def _revoke(self, lease: int) -> None:
        """Revokes the lease, even during cancellation, so that other members need not wait for it to expire."""
        task = asyncio.ensure_future(self._client.revoke(lease))
        try:
            await outcome(task)
        except CloudlessError as error:
            self._throttled_log.info("etcd.lease_left_to_expire", error)
        except asyncio.CancelledError:
            with contextlib.suppress(CloudlessError):
                await task
            raise

    async def _lead(self, lease: int, ttl_s: int) -> None:
        """Catches up with the log, and renews the lease until leadership is lost."""
        caught_up = asyncio.ensure_future(self._catch_up())
        caught_up.add_done_callback(self._caught_up)
        give_up_at = self._loop.time() + _CATCH_UP_S
        pause_s = ttl_s / 3
        try:
            while not self._lost.is_set():
                if not caught_up.done() and self._loop.time() > give_up_at:
                    raise Unavailable(f"elected leader, but not caught up with the log after {_CATCH_UP_S:.0f} s")
                left_s = self._deadline_s - self._loop.time()
                if left_s <= 0:
                    log.warning("etcd.lease_not_renewed", member=self._member)
                    return
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(pause_s, left_s)):
                        await self._lost.wait()
                    return
                began_s = self._loop.time()
                try:
                    # Use half of the remaining time, leaving the rest for a retry at another etcd member.
                    timeout_s = max(0.1, (self._deadline_s - began_s) / 2)
                    life_s = await self._client.keep_alive(lease, timeout_s=timeout_s)
                except CloudlessError as error:
                    log.info("etcd.keep_alive_failed", cause=error.message)
                    pause_s = 0.1
                    continue
                if not life_s:
                    return
                pause_s = ttl_s / 3
                self._extend(began_s + life_s * _SAFETY)
        finally:
            caught_up.cancel()

    def _caught_up(self, task: asyncio.Future[object]) -> None:
        """Begins to lead once this member has caught up, or gives up the term if that failed."""
        if task.cancelled():
            return
        if (error := task.exception()) is not None:
            log.warning("etcd.leader_not_current", cause=str(error))
            self._lost.set()
        elif self._loop.time() < self._deadline_s and not self._lost.is_set():
            self.term = self._held_term
            log.info("etcd.elected", member=self._member, term=self.term)
            self._on_change()

    def _extend(self, deadline_s: float) -> None:
        """Sets the time at which this member steps down unless the lease is renewed."""
        self._deadline_s = deadline_s
        if self._watchdog is not None:
            self._watchdog.cancel()
        self._watchdog = self._loop.call_at(deadline_s, self._stand_down)

    def _stand_down(self) -> None:
        """Gives up local leadership state, and notifies the listener if this member was the leader."""
        self._deadline_s = 0.0
        self._held_term = 0
        self._lost.set()
        if self._watchdog is not None:
            self._watchdog.cancel()
            self._watchdog = None
        if self.term:
            log.info("etcd.stood_down", member=self._member, term=self.term)
            self.term = 0
            self._on_change()
