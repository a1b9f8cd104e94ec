"""Remembers where the end of a run stopped its top-level branches, so that a rerun resumes all of them.

Steps with `needs` do not use this: their states show what is unfinished.
"""

from __future__ import annotations

from typing import NamedTuple

from cloudless.workflow.engine.model.graph import ROOT
from cloudless.workflow.engine.model.run import ROOT_TOKEN, STOPPED, VISITS, Role, Stage
from cloudless.workflow.engine.tokens.draft import RunDraft
from cloudless.workflow.engine.values import json_values


class Branch(NamedTuple):
    node: str
    via: str = ""  # the edge by which it has arrived at a join that it has not passed


def note_stopped(draft: RunDraft) -> None:
    """Records where the run's top-level branches are. Call it before the root's tokens are cancelled."""
    if draft.graph.root.dag or draft.header.ending is not None:
        return
    tokens = (token for token in draft.steps_in(ROOT_TOKEN) if token.role is not Role.HOOK)
    found = [[token.node, token.via if token.stage is Stage.JOIN else ""] for token in tokens]
    draft.put(ROOT_TOKEN, STOPPED, json_values.encode([_visit(draft), found]) if found else None)


def take_stopped(draft: RunDraft) -> list[Branch]:
    """Returns and clears the recorded branches. They count for one visit only, because a coordinator of an earlier
    release leaves the value behind when it reruns."""
    visit, found = json_values.decode(draft.values(ROOT_TOKEN).get(STOPPED, "[0,[]]"))
    draft.put(ROOT_TOKEN, STOPPED, None)
    return [Branch(*fields) for fields in found] if visit == _visit(draft) else []


def _visit(draft: RunDraft) -> int:
    """Returns the visit count that is stored for the run's root scope."""
    return int(draft.values(ROOT_TOKEN).get(VISITS + ROOT, 0))
