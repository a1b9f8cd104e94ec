"""Refuses to replace a coordinator that must pass through an earlier release first.

The updaters and installers of all releases run the new release's `--check` before they change anything, so only that
can tell them.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from cloudless.core.oldest_release import is_outdated, release_skipped
from cloudless.release.installation import COORDINATOR, Installation, release_in
from cloudless.release.metadata import ReleaseRefused


def check() -> int:
    """Returns an exit status: 1, with a message, if the running release lies in an installation whose coordinator is
    outdated. An agent may skip releases, and no outdated release has a coordinator without root."""
    installation = _system_installation_of(Path(sys.executable))
    if installation is None or COORDINATOR not in installation.roles():
        return 0
    if not is_outdated(version := _version_in(installation.current)):
        return 0
    refusal = release_skipped("the coordinator on this machine", version)
    sys.stderr.write(f"{refusal.message}: {refusal.remedy}\n")
    return 1


def _system_installation_of(python: Path) -> Installation | None:
    installations = (Installation(root=parent) for parent in python.parents)
    return next((found for found in installations if python.is_relative_to(found.programs)), None)


def _version_in(directory: Path) -> str:
    """Returns the version of an installed release or virtual environment; empty if there is neither."""
    with suppress(ReleaseRefused, OSError):  # a damaged release must not keep its repair out
        if (release := release_in(directory)) is not None:
            return release.version
    records = directory.glob("lib/python*/site-packages/cloudless-*.dist-info")
    return next((record.stem.removeprefix("cloudless-") for record in records), "")
