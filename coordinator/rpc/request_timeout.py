"""The time limit for receiving a request message. Deadlines apply only after the message is complete."""

from __future__ import annotations

from typing import Final

from cloudless.errors import DeadlineExceeded

STALL_S: Final = 30.0  # without a further byte; the default deadline of a call
TOTAL_S: Final = 120.0  # however steadily it arrives; the longest deadline of a call


def timed_out(limit_s: float) -> DeadlineExceeded:
    """The refusal of a request that exceeded this limit."""
    return DeadlineExceeded(
        f"the request was not received completely within the limit of {limit_s:g} s",
        reason="RequestTimeout",
        remedy="check the link to the coordinator, then send the request again",
    )
