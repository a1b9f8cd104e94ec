"""The installer's check of a release. It prints the root to pin, or exits with status 1 and the cause.

The first installation trusts the release's own key. Later ones need the pinned key and a release that is not older,
unless root on the device allows otherwise.
"""

import argparse
import sys
from pathlib import Path

from cloudless.release import metadata, parts
from cloudless.release.metadata import ReleaseRefused

_REMEDIES = {
    "ReleaseForeignKey": "to trust the new key on this device from now on, add --replace-key",
    "ReleaseOlder": "to install it nevertheless, add --downgrade",
}


def root_to_pin(
    directory: Path, *, installed: Path, pinned: Path, file: Path | None, downgrade: bool, replace_key: bool
) -> bytes:
    """Verifies the release, and returns the root to pin. `installed` and `pinned` need not exist. Raises ReleaseRefused
    or OSError."""
    release = metadata.load(directory)
    root = release.verify(release.root if replace_key or not pinned.exists() else pinned.read_bytes())
    if file is not None:
        architecture = metadata.this_architecture()
        (first,) = release.parts(architecture, [parts.NODE])
        release.check_file(
            file, (release.file_of(first) if file.suffix == ".tgz" else release.bundle(architecture)).name
        )
    if not downgrade and (installed / metadata.TARGETS).exists():
        release.check_order(metadata.load(installed))
    return root


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--installed", type=Path, required=True)
    parser.add_argument("--pinned", type=Path, required=True)
    parser.add_argument("--file", type=Path, help="the bundle, or its part for nodes")
    parser.add_argument("--downgrade", action="store_true")
    parser.add_argument("--replace-key", action="store_true")
    try:
        sys.stdout.buffer.write(root_to_pin(**vars(parser.parse_args(arguments))))
    except ReleaseRefused as error:
        sys.stderr.write(f"{error.message}: {_REMEDIES.get(error.reason, error.remedy)}\n")
        return 1
    except OSError as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
