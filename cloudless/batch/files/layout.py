"""Decides which directories a view takes from this machine. A node has its own programs, libraries and devices."""

from __future__ import annotations

import contextlib
import os
import platform
import re
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from cloudless.batch.core import facts
from cloudless.batch.core.facts import Layout, System, is_below
from cloudless.batch.files.paths import in_view
from cloudless.machine import network_identity, system_identity

_SYSTEM: Final = re.compile(
    r"bin|boot|dev|etc|lib(32|64|x32|exec)?|lost\+found|nix|proc|run|sbin|snap|sys|usr|var|apex|system\w*|vendor"
    r"|Applications|Library|System"
)
_USERS_IN_SYSTEM: Final = ("/var/tmp", "/var/home", "/var/mnt", "/run/media")  # noqa: S108
_WITH_PROGRAMS: Final = "/bin /etc /lib /lib32 /lib64 /nix /sbin /snap /usr /var/cache /var/lib"
_WATCHED: Final = (
    "/etc /usr /usr/bin /usr/lib /usr/sbin /usr/share /usr/local /usr/local/bin /usr/local/lib /usr/local/share"
)
# Every program's start, or a connection, looks for these. They belong to the node's C library, Python and network.
_OF_THE_NODE: Final = re.compile(
    r"ld\.so\..*|lib(32|64|x32)|.*-linux-\w+|gconv|i18n|locale.*|localtime|timezone|zoneinfo|terminfo|python3.*"
    r"|(gai|host|nscd|krb5|resolv)\.conf|services|protocols|ssl|pki|ca-certificates|crypto-policies|gnutls|gss|gcrypt"
    r"|.*[-_](release|version)|machine-id|selinux|[fm]tab|inputrc|cuda.*|OpenCL|system-fips"
)
# Libraries run these to learn about the machine, and do without them.
DESCRIBING: Final = frozenset(
    {"ldconfig", "lscpu", "nvidia-smi", "fc-list", "lsb_release", "sysctl", "getconf", "dpkg"}
    | {"ip", "ifconfig", "arp", "netstat"}  # for `uuid.getnode`
)
_DATA_IN_SYSTEM: Final = re.compile(r"/(var|Library|run/user|usr/(local/)?(share|src))/.+")


def model_caches() -> dict[str, str]:
    """Returns the caches of Hugging Face and PyTorch that this machine has, by the variables that name them."""
    torch = os.environ.get("TORCH_HOME") or _cache() / "torch"
    hub = os.environ.get("HF_HUB_CACHE") or _hugging_face() / "hub"
    found = {"HF_HUB_CACHE": hub, "TORCH_HOME": torch}
    return {name: os.path.realpath(path) for name, path in found.items() if os.path.isdir(path)}


def model_tokens() -> list[str]:
    token = Path(os.environ.get("HF_TOKEN_PATH") or _hugging_face() / "token").expanduser()
    return [os.path.realpath(path) for path in (token, token.with_name("stored_tokens"))]


def _cache() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")


def _hugging_face() -> Path:
    return Path(os.environ.get("HF_HOME") or _cache() / "huggingface").expanduser()


def layout_of(input_directories: Iterable[str], *, has_image: bool) -> Layout:
    """An image keeps its home directory, where it may have settings and models."""
    home, directory = in_view(os.path.realpath(Path.home())), in_view(".")
    models = {name: in_view(path) for name, path in model_caches().items()}
    os.umask(umask := os.umask(0o077))
    found = Layout(directory, home, umask, required=[facts.ADDED, directory], models=models)
    found.user, found.group = _account()
    with contextlib.suppress(OSError):
        found.system_identity = system_identity()
    found.network_identity = network_identity()
    tops = [f"/{name}" for name in _root_names() if name[0] != "." and not _SYSTEM.fullmatch(name)]
    for path in (*tops, *_USERS_IN_SYSTEM) if os.sep == "/" else ():
        if os.path.islink(path) and path in tops:
            found.links[path[1:]] = os.readlink(path)
        elif os.path.isdir(path) and os.path.realpath(path) == path:
            found.places.append(path)
    wanted = [*models.values(), *([home] if os.path.isdir(Path.home()) else [])]
    found.places += [f"/{path.split('/')[1]}" for path in (directory, home) if os.sep != "/"] + wanted
    for path in sorted(set(map(in_view, input_directories))):
        is_covered = any(is_below(path, place) for place in (*found.required, *([] if has_image else found.places)))
        if (
            not is_covered
            and path != "/"
            and (_DATA_IN_SYSTEM.fullmatch(path) or not _SYSTEM.fullmatch(path.split("/")[1]))
        ):
            found.required.append(path)
    return found


def own_system(variables: dict[str, str]) -> System:
    found = list(filter(os.path.isdir, _WITH_PROGRAMS.split()))
    return System(
        directories=[path for path in found if not os.path.islink(path)],
        links={path[1:]: os.readlink(path) for path in found if os.path.islink(path) and "/" not in path[1:]},
        machine=platform.machine(),
        identity=system_identity(),
        variables=variables,
    )


def watched_names(layout: Layout, is_visible: Callable[[str], bool]) -> dict[str, list[str]]:
    """Returns what this machine has in the directories of its system. On another system than Linux, only the programs
    can mean the same to an item."""
    found: dict[str, list[str]] = {}
    with_work = {
        f"/{place.split('/')[1]}" for place in (*layout.required, *layout.places)
    }  # those are mounted as they are
    for directory in (path for path in _WATCHED.split() if not any(is_below(path, top) for top in with_work)):
        names = []
        with contextlib.suppress(OSError):
            names = os.listdir(directory) if sys.platform == "linux" or directory.endswith("bin") else []
        wanted = (name for name in names if name not in DESCRIBING and not _OF_THE_NODE.fullmatch(name))
        found[directory] = sorted(facts.hidden(name) for name in wanted if is_visible(f"{directory}/{name}"))
    return found


def is_watched(path: str, layout: Layout) -> bool:
    """Returns whether an item would have to look for one of the user's names to get to the path."""
    steps = (step for step in (Path(path), *Path(path).parents) if step.as_posix() not in layout.watched)
    return any(facts.hidden(step.name) in layout.watched.get(step.parent.as_posix(), ()) for step in steps)


def _account() -> tuple[str, str]:
    """Returns the names of the user and their group."""
    if sys.platform != "win32":
        import grp
        import pwd

        with contextlib.suppress(KeyError):
            return pwd.getpwuid(os.getuid()).pw_name, grp.getgrgid(os.getgid()).gr_name
    return Layout().user, Layout().group


def _root_names() -> list[str]:
    try:
        return os.listdir("/")
    except PermissionError:  # on Android
        return []
