"""Problems of the off-site target itself: failed copies of the control plane and of images, and a suspension."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.problems.model import Facts, Problem, Severity


def problems(facts: Facts) -> Iterator[Problem]:
    if facts.offsite is None:
        return
    if facts.offsite.HasField("suspended"):
        cause = "this fabric was restored from its off-site target, and makes no off-site copies"
        step = "if the original fabric is gone, run `cloudlessctl backup target --take-over`"
        yield Problem(Severity.WARNING, "backup", "", "OffsiteSuspended", cause, step)
    if failed := next((each for each in facts.offsite.copies if each.failure), None):
        cause = f"the off-site copy of the {f'{failed.kind} {failed.name}'.strip()} failed: {failed.failure}"
        yield Problem(Severity.WARNING, "backup", "", "OffsiteCopyFailed", cause, "see `cloudlessctl backup target`")
