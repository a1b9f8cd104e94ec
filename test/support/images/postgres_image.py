"""Builds a PostgreSQL image from Debian's binaries, for machines that cannot pull the public one.

Like the public image, it starts as root, takes ownership of its data directory, initialises it if it is empty, and then
runs as the user postgres. It has psql, pg_isready and pgbench.

    python -m cloudless.testing.images.postgres_image ARCHIVE REFERENCE
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cloudless.testing.images.layered_image import Member, directory, write_image
from cloudless.testing.images.python_image import libraries

DATA: Final = "/var/lib/postgresql/data"
_ROOTS: Final = (Path(__file__).resolve().parents[3] / "build/postgres", Path("/"))
_PROGRAMS: Final = ("postgres", "initdb", "psql", "pg_isready", "pgbench")
_MODULES: Final = ("plpgsql.so", "dict_snowball.so")  # initdb loads them
_USER: Final = 999
_ENTRYPOINT: Final = """#!/bin/sh
set -e
case $1 in -*) set -- postgres "$@" ;; esac
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  chown -R postgres:postgres "$PGDATA"
  chmod 700 "$PGDATA"
  exec /usr/bin/setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  echo "${POSTGRES_PASSWORD:?is not set}" >/tmp/password
  initdb --username=postgres --pwfile=/tmp/password --no-locale --encoding=UTF8
  echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
  printf "listen_addresses = '*'\\njit = off\\n" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
"""


def build_postgres_image(archive: Path, reference: str, *, variant: str = "") -> Path:
    """Writes the archive and returns its path. Images with different `variant`s have different digests."""
    root, server = _server()
    home = server.parents[1]
    binaries = [*(home / "bin" / name for name in _PROGRAMS), *(home / "lib" / name for name in _MODULES)]
    shared = [path for path in (root / "usr/share/postgresql" / home.name).rglob("*") if _is_needed(path)]
    files = {path.relative_to(root): path for path in (*binaries, *shared)}
    of_host = ("/usr/bin/setpriv", *libraries(("/usr/bin/setpriv", *map(str, binaries))))
    files |= {Path(path).relative_to("/"): Path(path) for path in of_host}
    own = [
        Member("bin/entrypoint", _ENTRYPOINT, mode=0o755),
        Member("etc/passwd", f"root:x:0:0::/:/bin/sh\npostgres:x:{_USER}:{_USER}::/var/lib/postgresql:/bin/sh\n"),
        Member("etc/group", f"root:x:0:\npostgres:x:{_USER}:\n"),
        Member("etc/variant", variant),
        *map(directory, ("var", "var/lib", "var/lib/postgresql", "var/run", "usr/share/zoneinfo")),
        directory(DATA[1:], mode=0o1777, owner=_USER),
        directory("var/run/postgresql", mode=0o3777, owner=_USER),
    ]
    config = {
        "Entrypoint": ["entrypoint"],
        "Cmd": ["postgres"],
        "Env": [f"PATH=/bin:/{home.relative_to(root)}/bin", f"PGDATA={DATA}"],
        "StopSignal": "SIGINT",
        "Volumes": {DATA: {}},
        "ExposedPorts": {"5432/tcp": {}},
    }
    return write_image(archive, reference, list(_members(files)), own, config=config)


def program(name: str) -> Path:
    """One of the image's programs, to run on this machine."""
    return _server()[1].with_name(name)


def _server() -> tuple[Path, Path]:
    found = [(root, path) for root in _ROOTS for path in sorted(root.glob("usr/lib/postgresql/*/bin/postgres"))]
    assert found, "PostgreSQL is missing: run scripts/setup --dev --system"
    return found[0]


def _is_needed(path: Path) -> bool:
    is_other_extension = path.parent.name == "extension" and not path.name.startswith("plpgsql")
    return path.is_file() and "man" not in path.parts and not is_other_extension


def _members(files: dict[Path, Path]) -> Iterator[Member]:
    yield from (directory(str(path)) for path in sorted({each for path in files for each in path.parents[:-1]}))
    yield from (Member(str(path), source.read_bytes(), mode=0o755) for path, source in sorted(files.items()))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Builds a PostgreSQL image from Debian's binaries.")
    parser.add_argument("archive", type=Path)
    parser.add_argument("reference")
    arguments = parser.parse_args()
    build_postgres_image(arguments.archive, arguments.reference)
