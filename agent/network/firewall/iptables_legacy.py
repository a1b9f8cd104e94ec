"""Accesses `iptables-legacy`, which some devices still use and whose rules are invisible to nftables.

Running the program takes several milliseconds, so it runs only if the kernel reports that legacy tables exist.
"""

import os
import shlex
import shutil
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from cloudless.errors import Internal
from cloudless.host.commands import run_command

log = structlog.get_logger(__name__)
_KERNEL: Final = Path("/proc/thread-self/net")
_PROGRAMS: Final = {"ip_tables_names": "iptables", "ip6_tables_names": "ip6tables"}
_TIMEOUT_S: Final = 20
_LOCK_S: Final = 5  # the wait for the xtables lock, which other programs also take


@dataclass(frozen=True, slots=True)
class LegacyChain:
    """Describes a built-in chain of one family. `rules` has the arguments of each rule, starting with the chain's
    name."""

    program: str
    chain: str
    drops: bool  # its policy is DROP
    rules: tuple[tuple[str, ...], ...]

    @property
    def name(self) -> str:
        return f"{Path(self.program).name} {self.chain}"

    def with_comment(self, comment: str) -> list[tuple[str, ...]]:
        return [rule for rule in self.rules if comment in rule]

    def append(self, rules: Iterable[tuple[str, ...]]) -> None:
        """Appends the rules to the chain. Raises Internal if the program fails."""
        for rule in rules:
            _run(self.program, "-A", self.chain, *rule)

    def delete(self, rules: Iterable[tuple[str, ...]]) -> None:
        """Deletes the rules from the chain. Raises Internal if the program fails."""
        for rule in rules:
            _run(self.program, "-D", *rule)


def programs() -> Iterator[str]:
    """Yields the program of each family whose legacy filter is in use."""
    for names, program in _PROGRAMS.items():
        try:
            used = "filter" in (_KERNEL / names).read_text().split()
        except OSError:  # the kernel has no legacy filter, or the agent is not root
            continue
        if used and (found := _program(program)):
            yield found


def chains(name: str) -> Iterator[LegacyChain]:
    """Yields the INPUT or FORWARD chain of each family in use. A chain that cannot be read is left out."""
    for program in programs():
        try:
            lines = [shlex.split(line) for line in _run(program, "-S", name).splitlines()]
        except (Internal, ValueError) as error:
            log.debug("network.iptables_not_read", program=program, cause=str(error))
            continue
        rules = tuple(tuple(line[1:]) for line in lines if line[0] == "-A")
        yield LegacyChain(program, name, ["-P", name, "DROP"] in lines, rules)


def _program(name: str) -> str:
    """Returns the program that changes the legacy filter, or "". Plain `iptables` may be either variant."""
    if found := shutil.which(f"{name}-legacy"):
        return found
    found = shutil.which(name)
    return found if found and "nft" not in os.path.basename(os.path.realpath(found)) else ""


def _run(program: str, *arguments: str) -> str:
    """Runs the program with a bounded wait for its lock and returns its output, or raises Internal."""
    try:
        return run_command(program, "-w", str(_LOCK_S), *arguments, timeout_s=_TIMEOUT_S)
    except OSError as error:
        raise Internal(str(error.strerror)) from None
