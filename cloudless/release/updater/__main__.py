"""Runs `cloudless-updater.service`. Exit codes: 0 nothing is left to do, whatever the result of an upgrade; 1 failure,
after which systemd starts it again; 2 usage error."""

import argparse
import fcntl
import os
import sys
from pathlib import Path

import structlog
import tuf.api.metadata  # noqa: F401 (`--check` must fail without it)

from cloudless.host.files import opened
from cloudless.release.installation import Installation
from cloudless.release.updater import predecessor
from cloudless.release.updater.driver import Updater
from cloudless.release.updater.systemd import Scripts, Systemd


def main() -> int:
    """Runs the updater under its lock and returns the exit code, or re-executes it in the good release."""
    about = "Install the release that a Cloudless daemon has staged. systemd runs this; see docs/upgrades.md."
    parser = argparse.ArgumentParser("cloudless-updater", description=about)
    parser.add_argument("--check", action="store_true", help="Exit with status 0 if this release can take over.")
    parser.add_argument("--home", type=Path, help="Home directory of an installation without root.")
    given = parser.parse_args()
    if given.check:
        return predecessor.check()
    structlog.configure(processors=[structlog.processors.add_log_level, structlog.processors.JSONRenderer()])
    os.umask(0o022)
    installation = Installation(home=given.home)
    host = Scripts(installation) if installation.uses_scripts() else Systemd(installation)
    try:
        with opened(installation.home or installation.units) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # shared with the installer
            if not Updater(installation, host).run():
                return 0
    except OSError as error:
        sys.stderr.write(f"cloudless-updater: {error}\n")
        return 1
    # Continue in what is now the good release, which can then remove the release of this process.
    python = str(installation.good.resolve() / "bin/python")
    return os.execv(python, [python, "-I", "-m", "cloudless.release.updater", *sys.argv[1:]])  # noqa: S606


if __name__ == "__main__":
    sys.exit(main())
