"""Defines other spellings of commands. They keep working, but help, completion and hints name only the current one.

This module is imported only for a word that is not a current command, and for an error.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple


class Alias(NamedTuple):
    current: str
    own: str = ""  # the location of its own command, if its flags or its output differ from the current one's


ALIASES: Final[Mapping[str, Alias]] = {
    "auth bundle": Alias("cluster ca bundle"),
    "auth can-i": Alias("user can-i"),
    "auth token": Alias("user token"),
    "auth whoami": Alias("user whoami"),
    "backup extract": Alias("backup restore-files"),
    "backup recover": Alias("backup restore-fabric"),
    "backup restore": Alias("backup restore-data"),
    "cluster admin-context": Alias("user restore-access"),
    "cluster backup": Alias("backup save-fabric"),
    "cluster fetch-backup": Alias("backup fetch-fabric"),
    "cluster recover": Alias("backup restore-quorum"),
    "cluster restore": Alias("backup restore-fabric", own="cluster_backup:restore"),
    "config use": Alias("config use-context"),
    "token": Alias("node token"),
    **{f"top {short}": Alias("top replicas") for short in ("po", "pod", "pods", "rep", "reps")},
    "user revoke": Alias("user remove", own="people:revoke"),
}


def below(group: str) -> dict[str, Alias]:
    """Returns the aliases in a top-level group, or with an empty name those at the top, by their last word."""
    return {words.rpartition(" ")[2]: alias for words, alias in ALIASES.items() if words.rpartition(" ")[0] == group}


def respelt(text: str) -> str:
    """Replaces aliases in the text by the current names. Replicated remedies keep the spelling of their release."""
    pattern = rf"(?<=cloudlessctl )({'|'.join(ALIASES)})(?![\w-])"
    return re.sub(pattern, lambda found: ALIASES[found[0]].current, text)
