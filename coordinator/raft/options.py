"""Defines the options of `open_raft`, in addition to the parts that every engine gets."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RaftOptions:
    """Configures a Raft member. `address` is the host:port at which the other members reach its member listener.

    `bootstrap`: if the log has no configuration yet (it is empty, or the single engine wrote it), start a one-member
    cluster named `cluster_id`, keeping the log. Without it, such a member is joining: it waits for a leader to add it,
    and never starts an election. A configuration in the log overrides these options.
    """

    address: str
    bootstrap: bool = False
    cluster_id: str = ""
