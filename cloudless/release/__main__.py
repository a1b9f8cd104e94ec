"""Builds, checks and signs releases. docs/upgrades.md#releases describes them."""

import argparse
import sys
from pathlib import Path

from cloudless.errors import CloudlessError
from cloudless.release import building, checkout, metadata, signing


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m cloudless.release", description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    build = commands.add_parser("build", help="build and sign a release of this program, and print its directory")
    build.add_argument("architectures", nargs="*", metavar="ARCHITECTURE", help="amd64 or arm64; default: both")
    build.set_defaults(run=_build)
    verify = commands.add_parser("verify", help="check a release's signature and files")
    verify.add_argument("directory", type=Path)
    verify.add_argument(
        "--root", type=Path, required=True, help=f"a root that you trust, such as {metadata.PINNED_ROOT}"
    )
    verify.set_defaults(run=_verify)
    downgrade = commands.add_parser("sign-downgrade", help="sign an old release again, so that it replaces newer ones")
    downgrade.add_argument("directory", type=Path)
    downgrade.set_defaults(run=_sign_downgrade)
    commands.add_parser("rotate-key", help="replace your release key by a new one").set_defaults(run=_rotate_key)
    options = parser.parse_args(arguments)
    try:
        sys.stdout.write(f"{options.run(options)}\n")
    except (CloudlessError, OSError) as error:
        _report(f"error: {error}")
        return getattr(error, "exit_code", 1)
    except KeyboardInterrupt:
        return 130
    return 0


def _build(options: argparse.Namespace) -> Path:
    """Builds and signs a release unless a current one exists, and returns its directory."""
    architectures = options.architectures or metadata.ARCHITECTURES
    return building.ensure_release(architectures, _report, sdist=checkout.find() is not None)


def _verify(options: argparse.Namespace) -> str:
    """Verifies the release's signature and all its files, and returns a message, or raises."""
    release = metadata.load(options.directory)
    root = release.verify(options.root.read_bytes())
    for name in release.files:
        release.check_file(options.directory / name)
    return f"Release {release.id} is signed by the key {metadata.key_id(root)}, and its files are intact."


def _sign_downgrade(options: argparse.Namespace) -> str:
    """Signs the release again so that it may replace newer ones, and returns a message."""
    release = signing.sign_downgrade(options.directory, signing.load_key(signing.key_path()))
    return f"Release {release.id} may now replace every release that was signed before it."


def _rotate_key(_: argparse.Namespace) -> str:
    """Replaces the release key with a new one, and returns a message with its id."""
    key = signing.rotate_key(signing.key_path())
    return (
        f"The new key is {metadata.key_id(key.root)}. Back up {key.path} again. "
        "A device trusts the old key until it has installed a release signed by the new one."
    )


def _report(line: str) -> None:
    """Writes a line to standard error."""
    sys.stderr.write(f"{line}\n")


if __name__ == "__main__":
    sys.exit(main())
