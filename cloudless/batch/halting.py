"""Decides when --halt ends a batch, and with which exit status, as in GNU parallel. Without --halt, a batch ends if
its first items all fail alike. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Set
from pathlib import PurePosixPath
from typing import Final, NamedTuple

from cloudless.batch.core import artifacts, batches
from cloudless.batch.model import MapResult, MapSummary
from cloudless.errors import InvalidArgument

FIRST_ITEMS: Final = 10
_NOT_OF_THE_COMMAND: Final = ("Interrupted", "Lost", artifacts.MISSING, batches.INPUT_MISSING)
_STATUS_MAX: Final = 101  # stands for more than 100 failures
_SHORT: Final = {"0": "never", "1": "soon,fail=1", "2": "now,fail=1", "-1": "soon,success=1", "-2": "now,success=1"}
_POLICY: Final = re.compile(r"(now|soon),(fail|success|done)[=,]([0-9]{1,9})(%?)")
_VERBS: Final = {"fail": "failed", "success": "succeeded", "done": "ended"}


class Policy(NamedTuple):
    """Describes a --halt condition. Only the items of this call count. With `is_now`, the running ones are stopped;
    otherwise they finish."""

    is_now: bool
    counts: str  # fail, success or done
    limit: int
    is_percent: bool

    def _threshold(self, summary: MapSummary) -> int:
        """Returns the number of items at which the batch halts, from a count or a percentage."""
        return max(
            1, math.ceil((summary.total - summary.earlier) * self.limit / 100) if self.is_percent else self.limit
        )

    def _count(self, summary: MapSummary) -> int:
        """Returns how many items count towards the limit: the failed ones, the successful ones, or both."""
        failed, succeeded = len(summary.failed), summary.succeeded
        return {"fail": failed, "success": succeeded, "done": failed + succeeded}[self.counts]

    def cause(self, summary: MapSummary) -> str:
        """Returns why the batch must end, or nothing."""
        count = self._count(summary)
        return f"{count:,} {_VERBS[self.counts]}" if count >= self._threshold(summary) else ""

    def exit_status(self, summary: MapSummary) -> int:
        """Returns 0 after enough successes. Otherwise it returns the number or percentage of failed items, or with a
        limit of one, the status of that item."""
        failed, total = len(summary.failed), summary.succeeded + len(summary.failed)
        if self.cause(summary):
            if self.counts == "success" or not failed:
                return 0
            if self._threshold(summary) == 1 and not self.is_percent:
                status = re.search(r"exited with status (\d+)", summary.failed[0].error)
                return int(status[1]) if status else 1
            failed, total = min(failed, self._threshold(summary)), summary.total - summary.earlier
        return math.ceil(failed * 100 / max(total, 1)) if self.is_percent else min(failed, _STATUS_MAX)


def policy_of(text: str) -> Policy | None:
    """Parses a --halt condition. Returns None for a batch that never halts. Raises InvalidArgument."""
    whole = re.sub(r"^(\d+%)$", r"soon,fail=\1", _SHORT.get(text, text))
    if whole in ("", "never"):
        return None
    if (found := _POLICY.fullmatch(whole)) is None or (found[4] and int(found[3]) > 100):
        remedy = "write now or soon, and then fail, success or done with a limit, as in now,fail=1 or soon,fail=20%"
        raise InvalidArgument(f"--halt: {text[:40]!r} is not a condition", reason="BadCommand", remedy=remedy)
    return Policy(found[1] == "now", found[2], int(found[3]), bool(found[4]))


def signature_of(failure: MapResult) -> str:
    """Returns a text that is equal for failures that differ only in their inputs and in the numbers of their output."""
    values = [failure.input, *failure.input.split()]
    names = {name for value in values for name in (value, PurePosixPath(value).name, PurePosixPath(value).stem) if name}
    inputs = "".join(rf"|(?<!\w){re.escape(name)}(?![^\W_])" for name in sorted(names, key=len, reverse=True))
    error = failure.error if failure.code == "ExitStatus" else re.sub(rf"\0{inputs}", "#", failure.error)
    return "\n".join((error, *(re.sub(rf"\0{inputs}|0x\w+|\d+", "#", line) for line in failure.last_lines)))


def cause_without_policy(summary: MapSummary, without_stderr: Set[int]) -> str:
    """Returns why a batch without --halt must end, or nothing. It looks at the first inputs and not at the first
    failures, because a bad input fails sooner than a good one succeeds. `without_stderr` has the numbers of failed
    items that wrote no error: for `grep`, `test` and `diff`, status 1 is an answer."""
    if summary.succeeded or summary.earlier or not summary.pending:
        return ""
    if len(first := [failure for failure in summary.failed if failure.number <= FIRST_ITEMS]) < FIRST_ITEMS:
        return ""
    is_answer = any(failure.number in without_stderr and failure.error.endswith("status 1") for failure in first)
    if is_answer or first[0].code in _NOT_OF_THE_COMMAND or len(set(map(signature_of, first))) > 1:
        return ""
    return f"the first {FIRST_ITEMS} items failed alike (--halt never goes on)"
