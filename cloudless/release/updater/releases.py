"""Switches links and units between release directories, and removes old ones. Each change is atomic, durable on return
and idempotent. Every function can raise OSError."""

import contextlib
from collections.abc import Collection
from pathlib import Path

from cloudless.host.files import sync_directory, write_atomic
from cloudless.host.trees import remove_tree
from cloudless.release.installation import Installation


def switch(installation: Installation, roles: Collection[str], *, release: Path, replaced: Path) -> None:
    """Makes these roles start from `release`, once systemd has reloaded its units."""
    for role in () if installation.home else roles:  # a user's units are written by the installer
        install_units(installation.units, role, release=release, replaced=replaced)
    point(installation.current, release)


def mark_good(installation: Installation, *, release: Path, replaced: Path) -> None:
    """Makes the updater run from `release`, once systemd has reloaded its units."""
    if not installation.home:
        install_units(installation.units, "updater", release=release, replaced=replaced)
    point(installation.good, release)


def point(link: Path, release: Path) -> None:
    """Atomically makes a symbolic link point to a release directory beside it."""
    temporary = link.with_suffix(".new")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(release.name)
    temporary.replace(link)
    sync_directory(link.parent)


def install_units(units: Path, service: str, *, release: Path, replaced: Path) -> None:
    """Installs the units of `release` whose names start with `cloudless-SERVICE`, and removes those that only
    `replaced` has. Drop-ins stay."""
    pattern = f"units/cloudless-{service}*"
    wanted = {path.name: path.read_bytes() for path in release.glob(pattern)}
    if not wanted:
        raise FileNotFoundError(f"{release} has no unit for the {service}")
    for name, data in wanted.items():
        if not (units / name).exists() or (units / name).read_bytes() != data:
            write_atomic(units / name, data, mode=0o644, durable=True)
    for path in replaced.glob(pattern):
        if path.name not in wanted:
            (units / path.name).unlink(missing_ok=True)
    sync_directory(units)


def remove_old(programs: Path, *, keep: Collection[Path]) -> None:
    """Removes the other releases, except those that a process runs from, such as the launcher of a replica."""
    old = {path.resolve() for path in programs.glob("release.*")} - {path.resolve() for path in keep}
    for process in Path("/proc").glob("[0-9]*") if old else ():
        for name in ("cmdline", "maps"):
            with contextlib.suppress(OSError):  # it has exited
                used = (process / name).read_bytes()
                old = {path for path in old if bytes(path) + b"/" not in used}
    for path in old:
        remove_tree(path)
