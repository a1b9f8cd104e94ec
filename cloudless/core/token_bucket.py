"""Provides token buckets for rate limits. Times are monotonic, in any one unit."""

from __future__ import annotations

from collections import OrderedDict


class TokenBucket:
    """Starts with `burst` tokens, and regains `rate` of them in each `period`."""

    __slots__ = ("_at", "_burst", "_period", "_rate", "_used")

    def __init__(self, *, burst: float, rate: float = 1, period: float = 1) -> None:
        self._burst, self._rate, self._period = burst, rate, period
        self._used = self._at = 0.0

    def left(self, now: float) -> float:
        """Returns the number of tokens left; negative while the bucket is overdrawn."""
        return self._burst - max(0.0, self._used - max(0.0, now - self._at) * self._rate / self._period)

    def take(self, amount: float, now: float) -> bool:
        """Takes `amount` tokens and returns True. If there are too few, takes nothing and returns False."""
        if (left := self.left(now)) < amount:
            return False
        self._used, self._at = self._burst - left + amount, now
        return True

    def charge(self, amount: float, now: float) -> None:
        """Takes `amount` tokens, even if that overdraws the bucket. A negative amount is a refund."""
        self._used, self._at = self._burst - self.left(now) + amount, now


class TokenBuckets:
    """Implements a bucket for each key, which regains one token in each `period`. Only the last `keys_max` charged are
    kept."""

    def __init__(self, *, burst: int, period: float, keys_max: int) -> None:
        self._burst, self._period, self._keys_max = burst, period, keys_max
        self._buckets: OrderedDict[str, TokenBucket] = OrderedDict()

    def left(self, key: str, now: float) -> float:
        return self._buckets[key].left(now) if key in self._buckets else self._burst

    def take(self, key: str, now: float) -> bool:
        """Takes one token from a key's bucket if it has one, and returns whether it did."""
        if has_one := self.left(key, now) >= 1:
            self.charge(key, 1, now)
        return has_one

    def charge(self, key: str, amount: float, now: float) -> None:
        """Deducts an amount from a key's bucket, and evicts the least recently used bucket at the limit."""
        self._buckets[key] = self._buckets.pop(key, TokenBucket(burst=self._burst, period=self._period))
        self._buckets[key].charge(amount, now)
        if len(self._buckets) > self._keys_max:
            self._buckets.popitem(last=False)
