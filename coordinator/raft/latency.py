"""Estimates the typical latency of the disk and of the links to other members, for adaptive timeouts."""

from __future__ import annotations

from collections import deque
from typing import Final

from cloudless.coordinator.raft.core.messages import RequestVote

SAMPLES: Final = 128
SAMPLES_KEPT: Final = 8  # however old: the first one of a member that returns says little
PERCENTILE: Final = 0.95
ROUND_TRIPS_KEPT_MS: Final = 30_000.0  # a link that was slow for a while is not slow for ever
PING: Final = RequestVote(0, 0, 0, pre=True)  # refused by whoever has seen any term, and changes nothing there


class Slowness:
    """A high percentile of the newest samples, in milliseconds. One sample alone never counts among others: it may be
    of a member that stood still."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=SAMPLES)  # when, and how long

    def add(self, sample_ms: float, now_ms: float = 0.0) -> None:
        self._samples.append((now_ms, sample_ms))

    def forget(self, before_ms: float) -> None:
        """What was measured before that, as far as there is enough that is newer."""
        while len(self._samples) > SAMPLES_KEPT and self._samples[0][0] < before_ms:
            self._samples.popleft()

    @property
    def value_ms(self) -> float:
        """0 while nothing was measured."""
        if not self._samples:
            return 0.0
        ordered = sorted(sample_ms for _, sample_ms in self._samples)
        return ordered[int((len(ordered) - 1) * PERCENTILE)]


class RoundTrips:
    """Of a leader, from a broadcast to its answers; of the others, from a request for a vote to its answer (round 0). A
    follower sends some that nobody can grant (`PING`), now and then: it has to know how far the others are before it
    needs them. One sample is under way per member."""

    def __init__(self) -> None:
        self._sent: dict[str, tuple[int, float]] = {}
        self._slowness: dict[str, Slowness] = {}

    def sent(self, to: str, round_number: int, now_ms: float) -> None:
        if to not in self._sent:
            self._sent[to] = (round_number, now_ms)

    def answered(self, sender: str, round_number: int, now_ms: float) -> None:
        sent = self._sent.get(sender)
        if sent is not None and round_number >= sent[0]:
            del self._sent[sender]
            slowness = self._slowness.get(sender)
            if slowness is None:
                slowness = self._slowness[sender] = Slowness()
            slowness.add(now_ms - sent[1], now_ms)

    def forget(self) -> None:
        """Another term: rounds are counted anew."""
        self._sent.clear()

    def lost(self, member: str) -> None:
        self._sent.pop(member, None)

    def usual_ms(self, member: str) -> float:
        """How long this member usually takes to answer; 0 while nothing was measured."""
        slowness = self._slowness.get(member)
        return 0.0 if slowness is None else slowness.value_ms

    def slowest_ms(self, members: tuple[str, ...], now_ms: float) -> float:
        """Of these members, the slowest usual round trip of late."""
        for slowness in self._slowness.values():
            slowness.forget(now_ms - ROUND_TRIPS_KEPT_MS)
        return max((self._slowness[m].value_ms for m in members if m in self._slowness), default=0.0)
