"""Estimates the typical latency of the disk and of the links to other members, for adaptive timeouts."""

from collections import deque
from typing import Final

from cloudless.coordinator.raft.core.messages import RequestVote

SAMPLES: Final = 128
SAMPLES_KEPT: Final = 8  # kept regardless of age: a single sample from a reconnected member is unreliable
PERCENTILE: Final = 0.95
ROUND_TRIPS_KEPT_MS: Final = 30_000.0  # samples expire, so that the estimate recovers after a slow period
PING: Final = RequestVote(0, 0, 0, pre=True)  # a member in any term rejects this, without side effects


class TailLatency:
    """Tracks a high percentile of the newest samples, in milliseconds. A single outlier among several samples is
    ignored: the member may have stalled."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=SAMPLES)  # (time, duration)

    def add(self, sample_ms: float, now_ms: float = 0.0) -> None:
        self._samples.append((now_ms, sample_ms))

    def forget(self, before_ms: float) -> None:
        """Drops the samples from before `before_ms`, but keeps at least SAMPLES_KEPT."""
        while len(self._samples) > SAMPLES_KEPT and self._samples[0][0] < before_ms:
            self._samples.popleft()

    @property
    def value_ms(self) -> float:
        """Returns the percentile of the samples; 0 while nothing was measured."""
        if not self._samples:
            return 0.0
        ordered = sorted(sample_ms for _, sample_ms in self._samples)
        return ordered[int((len(ordered) - 1) * PERCENTILE)]


class RoundTrips:
    """Measures round trips, with one sample in flight per member. A leader times its broadcasts, and other members time
    their vote requests (round 0). A follower periodically sends a request that nobody can grant (`PING`), because it
    must know the latency before an election."""

    def __init__(self) -> None:
        self._sent: dict[str, tuple[int, float]] = {}
        self._latencies: dict[str, TailLatency] = {}

    def sent(self, to: str, round_number: int, now_ms: float) -> None:
        """Starts timing a round trip to the member, unless one is being timed."""
        if to not in self._sent:
            self._sent[to] = (round_number, now_ms)

    def answered(self, sender: str, round_number: int, now_ms: float) -> None:
        """Records the round-trip time to the sender, if this answers the round being timed."""
        sent = self._sent.get(sender)
        if sent is not None and round_number >= sent[0]:
            del self._sent[sender]
            latency = self._latencies.get(sender)
            if latency is None:
                latency = self._latencies[sender] = TailLatency()
            latency.add(now_ms - sent[1], now_ms)

    def forget(self) -> None:
        """Drops the samples in flight when the term changes, because round numbers restart."""
        self._sent.clear()

    def lost(self, member: str) -> None:
        self._sent.pop(member, None)

    def usual_ms(self, member: str) -> float:
        """Returns how long this member usually takes to answer; 0 while nothing was measured."""
        latency = self._latencies.get(member)
        return 0.0 if latency is None else latency.value_ms

    def slowest_ms(self, members: tuple[str, ...], now_ms: float) -> float:
        """Returns the highest recent `usual_ms` among `members`."""
        for latency in self._latencies.values():
            latency.forget(now_ms - ROUND_TRIPS_KEPT_MS)
        return max((self._latencies[member].value_ms for member in members if member in self._latencies), default=0.0)
