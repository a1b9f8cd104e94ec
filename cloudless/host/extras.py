"""Reports missing optional dependencies. Each daemon has an extra with its own name."""

from __future__ import annotations

import contextlib
import importlib.util
import os
import shlex
import sys
from collections.abc import Iterator
from typing import Final

from cloudless.errors import FailedPrecondition

DISTRIBUTIONS: Final = ("cloudless", "cloudless-client")  # the programs, and the client alone: sdk/python


@contextlib.contextmanager
def required(extra: str) -> Iterator[None]:
    """Wraps the imports of the daemon `cloudless-EXTRA`. If a third-party package is missing, raises SystemExit
    (status 1) with one line that names the extra."""
    try:
        yield
    except ModuleNotFoundError as error:
        package = (error.name or "").partition(".")[0]
        if package in ("", "cloudless") or package in sys.stdlib_module_names:
            raise  # a damaged installation, which no extra repairs
        raise SystemExit(
            f"cloudless-{extra}: the extra [{extra}] is not installed (no module {package}); "
            f"run: {install_command(extra)}"
        ) from None


@contextlib.contextmanager
def needed(extra: str, purpose: str) -> Iterator[None]:
    """Wraps the imports of an extra's packages. If one is missing, raises FailedPrecondition (NotInstalled)."""
    try:
        yield
    except ModuleNotFoundError as error:
        message, remedy = f"{purpose} needs the package {error.name}", f"run: {install_command(extra)}"
        raise FailedPrecondition(message, reason="NotInstalled", remedy=remedy) from None


@contextlib.contextmanager
def hidden(*packages: str) -> Iterator[None]:
    """Makes these packages look uninstalled to the imports in the block, except those that are imported already."""
    absent = [package for package in packages if package not in sys.modules]
    sys.modules.update(dict.fromkeys(absent))  # type: ignore[arg-type]
    try:
        yield
    finally:
        for package in absent:
            del sys.modules[package]


def install_command(*names: str) -> str:
    """Returns the shell command that adds extras to this installation, with the program that installed it.

    It always names the source of the package: on PyPI, `cloudless` is an unrelated project.
    """
    name, source, editable = _source()
    wanted = f"[{','.join(names)}]"
    what = ["-e", f"{source}{wanted}"] if editable else [f"{name}{wanted} @ {source}"]
    if os.path.exists(f"{sys.prefix}/pipx_metadata.json"):
        return shlex.join(["pipx", "install", "--force", *what])
    if os.path.exists(f"{sys.prefix}/uv-receipt.toml"):
        python = f"--python={os.path.realpath(sys.executable)}"  # uv would otherwise take its default
        return shlex.join(["uv", "tool", "install", "--force", python, *what])
    if importlib.util.find_spec("pip") is None:  # as in an environment that uv has made
        return shlex.join(["uv", "pip", "install", f"--python={sys.executable}", *what])
    return shlex.join([sys.executable, "-m", "pip", "install", *what])


def _source() -> tuple[str, str, bool]:
    """Returns this distribution's name, its checkout or the URL of its installation (PEP 610), and whether that is a
    checkout."""
    import json
    from importlib import metadata

    package = os.path.realpath(f"{os.path.dirname(__file__)}/..")
    root = os.path.dirname(package)
    name = DISTRIBUTIONS[0] if os.path.isdir(f"{package}/release") else DISTRIBUTIONS[1]
    if os.path.isfile(f"{root}/pyproject.toml") and os.path.isdir(f"{root}/deployments"):
        return name, root, True
    with contextlib.suppress(metadata.PackageNotFoundError, ValueError, KeyError):
        origin = json.loads(metadata.distribution(name).read_text("direct_url.json") or "")
        url = origin["url"]
        if vcs := origin.get("vcs_info"):
            url = f"{vcs['vcs']}+{url}@{vcs['commit_id']}"
        if "subdirectory" in origin:
            url += f"#subdirectory={origin['subdirectory']}"
        return name, url, False
    return name, "URL-OF-THE-WHEEL", False
