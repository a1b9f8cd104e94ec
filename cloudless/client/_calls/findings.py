"""Reports the planner's findings to a program."""

from __future__ import annotations

import warnings

from cloudless.changes.finding import Finding, Reason


class ChangeWarning(UserWarning):
    """Warns that a write puts something at risk. `finding` has the `reason`, `resource`, `message` and `remedy`."""

    def __init__(self, finding: Finding) -> None:
        super().__init__(finding)
        self.finding = finding


def warn_of(finding: Finding) -> None:
    """Issues a `ChangeWarning` for the finding, unless it only reports newly opened access."""
    if finding.reason == Reason.REACH_OPENED:  # it is what the program asked for
        return
    # Python would show a warning once for each place, but the same finding on a later write is news.
    warnings.warn_explicit(ChangeWarning(finding), ChangeWarning, finding.resource, 0, module="cloudless.client")
