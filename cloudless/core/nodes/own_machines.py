"""Tells the users' own machines from lent ones. Only the former get any file and the variables of a batch's user.

The answer is a label of the node, which a join token or an admin sets. A device's own labels and features never count.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Protocol

OWN_LABEL: Final = "cloudless.dev/own"
OWN_SELECTOR: Final[Mapping[str, str]] = {OWN_LABEL: "true"}


class Labelled(Protocol):
    """A node, as the coordinator's record or as the API's message."""

    @property
    def labels(self) -> Mapping[str, str]: ...


def is_own(node: Labelled) -> bool:
    return node.labels.get(OWN_LABEL) == "true"


def is_answered(node: Labelled) -> bool:
    """Returns whether an admin has said whose the node is. Until then, it counts as lent."""
    return OWN_LABEL in node.labels


def label_for(*, own: bool) -> dict[str, str]:
    return {OWN_LABEL: "true" if own else "false"}


def question(machine: str) -> str:
    return f"Is {machine} your own machine? If so, it may read any of your files and variables while you run a batch."
