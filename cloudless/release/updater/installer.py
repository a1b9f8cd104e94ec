"""The steps that the script `install` shares with the updater. It holds the lock, and decides which step to take.

check                     fails if the installed coordinator must pass through an earlier release first
switch RELEASE ROLE...    these roles start from the release
keep RELEASE              the updater runs from the release and returns to it; a source tree has no updater
tidy [PROGRAMS]           removes the releases that are not in use; PROGRAMS is the directory of a user's installation
"""

import sys
from pathlib import Path

from cloudless.release import metadata
from cloudless.release.installation import Installation
from cloudless.release.updater import predecessor, releases


def main(arguments: list[str]) -> None:
    """Runs the step `check`, `switch`, `keep` or `tidy` on the installation, and exits with the usage otherwise."""
    installation = Installation()
    match arguments:
        case ["check"]:
            sys.exit(predecessor.check())
        case ["switch", release, *roles]:
            releases.switch(installation, roles, release=Path(release), replaced=installation.current.resolve())
        case ["keep", release] if Path(release, metadata.TARGETS).exists():
            releases.mark_good(installation, release=Path(release), replaced=installation.good.resolve())
        case ["keep", _]:
            installation.good.unlink(missing_ok=True)
        case ["tidy"]:
            releases.remove_old(installation.programs, keep=(installation.current, installation.good))
        case ["tidy", programs]:
            releases.remove_old(Path(programs), keep=(Path(programs, "current"), Path(programs, "good")))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
