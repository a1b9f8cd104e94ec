"""Tracks and formats the progress of a pull. Pure."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

PULLING: Final = "Pulling"
REGISTRY: Final = "registry"
MIRROR: Final = "mirror"
NEIGHBOUR: Final = "neighbour"
_SENDERS_SHOWN: Final = 3


@dataclass(slots=True)
class Progress:
    """Tracks the progress of one pull. `layers_done` counts the layers that are complete or were already present."""

    step: str = "Contacting the registry"
    layers_total: int = 0
    layers_done: int = 0
    layers_unpacked: int = 0
    bytes_total: int = 0
    bytes_done: int = 0
    pulled: Counter[str] = field(default_factory=Counter)  # bytes that came over the network, by kind of source
    senders: list[str] = field(default_factory=list)  # the nodes that are currently sending
    from_nodes: set[str] = field(default_factory=set)  # the nodes that supplied layers
    was_full: bool = False  # the previous attempt filled the disk: check for space before fetching layers

    def begin(self, sizes: list[int]) -> None:
        """Sets the total number and size of the layers, and clears the current step."""
        self.layers_total, self.bytes_total = len(sizes), sum(sizes)
        self.step = ""

    def received(self, count: int) -> None:
        """Counts layer bytes; negative if bytes must be fetched again."""
        self.bytes_done += count

    def fetched(self, count: int, source: str = REGISTRY) -> None:
        """Counts layer bytes that came over the network."""
        self.bytes_done += count
        self.pulled[source] += count

    @property
    def percent(self) -> int:
        return min(100, 100 * max(0, self.bytes_done) // self.bytes_total) if self.bytes_total else 0

    def __str__(self) -> str:
        """Returns a text such as `Pulling layer 3 of 5, 45 %, from node laptop` or `Unpacking layer 4 of 5`."""
        if self.step:
            return self.step
        if self.layers_done < self.layers_total:
            nodes = sorted(set(self.senders))[:_SENDERS_SHOWN]
            where = f", from node {', '.join(nodes)}" if nodes else ""
            return f"Pulling layer {self.layers_done + 1} of {self.layers_total}, {self.percent} %{where}"
        return f"Unpacking layer {min(self.layers_unpacked + 1, self.layers_total)} of {self.layers_total}"
