"""Implements compensation by the rules of Camunda 8.

A scope's token counts the completions of activities that have a handler. A scope that completes passes its counts to
the one around it, and one that is cancelled drops them. A throw event uses up the counts of its scope: it starts all
their handlers at once, as its children, and waits for them.
"""

from __future__ import annotations

from typing import Final

from cloudless.workflow.engine.model.graph import Kind
from cloudless.workflow.engine.model.run import Role, Status, Token
from cloudless.workflow.engine.tokens import outcomes
from cloudless.workflow.engine.tokens.draft import RunDraft

COMPLETED: Final = "undo:"  # a value of a scope's token; followed by the id of an activity


def note_completion(draft: RunDraft, token: Token) -> None:
    """Adds a finished step's compensable completions to the counts of its parent scope."""
    node = draft.node(token)
    counts = _counts(draft, token.id) if node.kind is Kind.SCOPE else {}
    if node.undone_by and token.role is not Role.ITEM:
        counts[node.id] = 1
    for activity, count in counts.items():
        before = int(draft.values(token.parent).get(COMPLETED + activity, 0))
        draft.put(token.parent, COMPLETED + activity, str(before + count))


def throw(draft: RunDraft, token: Token) -> None:
    """Starts the handlers of the completed activities that a throw event names, as its children."""
    graph, wanted, scope = draft.graph, draft.node(token).compensates, draft.tokens[token.parent]
    in_event_subprocess = any(graph.nodes[start].opens_scope for start in draft.node(scope).starts)
    owed = [
        (owner, activity, count)
        for owner in ((scope.id, scope.parent) if in_event_subprocess else (scope.id,))
        for name, count in _counts(draft, owner).items()
        if (activity := graph.nodes.get(name)) is not None and activity.undone_by  # the run may have been migrated
        if any(scope_node.id == wanted for scope_node in (activity, *graph.scopes_of(activity)))
    ]
    draft.require_tokens(sum(count for _, _, count in owed))
    for owner, activity, count in owed:
        draft.put(owner, COMPLETED + activity.id, None)
        for _ in range(count):
            draft.spawn(activity.undone_by, token.id)
    outcomes.close_if_empty(draft, draft.update(token, status=Status.OPEN))


def _counts(draft: RunDraft, token_id: int) -> dict[str, int]:
    """Returns the number of completions of each compensable activity in a token's scope."""
    values = draft.values(token_id)
    names = sorted(name for name in values if name.startswith(COMPLETED))
    return {name.removeprefix(COMPLETED): int(values[name]) for name in names}
