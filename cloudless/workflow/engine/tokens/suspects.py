"""Notes the nodes on which a job step fails, so that its retries and the rest of its fan-out can avoid them."""

from __future__ import annotations

from typing import Final

from cloudless.workflow.engine.model.run import Role, Run, Token
from cloudless.workflow.engine.tokens.draft import RunDraft

NODES_MAX: Final = 32  # the newest entries of each list


def fan_out_of(run: Run | RunDraft, token: Token) -> Token | None:
    """Returns the body of the nearest fan-out that the token belongs to, or None."""
    found: Token | None = token
    while found is not None and found.role is not Role.BODY:
        found = run.tokens.get(found.parent) if found.parent != found.id else None
    return found


def failed(draft: RunDraft, token: Token, host: str) -> Token:
    """Adds `host` to the nodes on which the token has failed."""
    return draft.update(token, failed_on=(*token.failed_on, host)[-NODES_MAX:]) if host else token


def completed(draft: RunDraft, token: Token, host: str) -> None:
    """Marks the other nodes that failed this now successful step as suspects in its fan-out, and clears `host`."""
    if host and (body := fan_out_of(draft, token)) is not None:
        suspects = tuple(suspect for suspect in (*body.failed_on, *dict.fromkeys(token.failed_on)) if suspect != host)
        if suspects != body.failed_on:
            draft.update(body, failed_on=suspects[-NODES_MAX:])
