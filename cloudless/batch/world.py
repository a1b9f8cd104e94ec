"""Describes the user's time zone and locale, which all nodes get, and the exported variables, which only the user's own
machines get."""

from __future__ import annotations

import base64
import contextlib
import os
import re
import shlex
import time
import zlib
import zoneinfo
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from cloudless.batch.core import facts
from cloudless.batch.model import MapOptions
from cloudless.core import batch_variables
from cloudless.errors import InvalidArgument
from cloudless.host import caches, locales
from cloudless.host.files import write_atomic

_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_ZONE_IN_PATH: Final = re.compile(r"/zoneinfo[^/]*/(?:posix/)?(.+)")
# These describe the user's machine, shell, desktop or installations, and would be wrong on a node.
_OF_THIS_MACHINE: Final = re.compile(
    r"""_|__.*|PATH|HOME|TMPDIR|PWD|OLDPWD|SHLVL|SHELL|SHELLOPTS|BASHOPTS|BASH_.*|IFS|PS[0-4]|PROMPT_(COMMAND|DIRTRIM)
    |HOSTNAME|TERM|TERM_.*|TERMINFO.*|COLORTERM|LS_COLORS|LESS(OPEN|CLOSE|_.*)?|PAGER|EDITOR|VISUAL|BROWSER
    |(WAYLAND_)?DISPLAY|XAUTHORITY|SESSION_MANAGER|DESKTOP_.*|WINDOWID|STY|TMUX.*|INVOCATION_ID|JOURNAL_STREAM
    |(SSH|SUDO|XDG|DBUS|GNOME|KDE|GTK|SYSTEMD|XPC|VSCODE|ITERM|WSL2?|WT|TERMUX|ANDROID|HOMEBREW|NIX)_.*
    |(LD|DYLD|CLOUDLESS|_?CONDA|_CE|MAMBA|PIXI|PYENV|NVM|RBENV|ASDF|MISE)_.*|VIRTUAL_ENV.*
    |PYTHON(HOME|STARTUP|USERBASE|DONTWRITEBYTECODE|PYCACHEPREFIX)
    |(JAVA|R|GEM|CUDA|MAGICK|HF|TORCH)_HOME|R_LIBS.*|GEM_PATH|GOROOT|(MAN|INFO|LOC|NLS|GCONV_)PATH|TZDIR
    |(CUDA|NVIDIA|ROCR|HIP)_VISIBLE_DEVICES|SSL_CERT_(FILE|DIR)|(REQUESTS|CURL)_CA_BUNDLE|PYTHONTZPATH
    |NODE_EXTRA_CA_CERTS|OPENSSL_CONF|GPG_(TTY|AGENT_INFO)|GRPC_VERBOSITY
    |(GDAL|PROJ)_(DATA|LIB|DRIVER_PATH)|GSETTINGS_.*|XML_CATALOG_FILES
    |(LOCAL)?APPDATA|COMSPEC|PATHEXT|SYSTEM(ROOT|DRIVE)|WINDIR|PROGRAM(DATA|FILES|W6432)|USERPROFILE""",
    re.VERBOSE,
)
# These name directories, and hold again where items have the user's system.
_OF_INSTALLATIONS: Final = re.compile(
    r"""(JAVA|R|GEM|CUDA|MAGICK|XDG_CONFIG|XDG_DATA)_HOME|R_LIBS.*|GEM_PATH|GOROOT|LD_LIBRARY_PATH|LOCPATH|CONDA_PREFIX
    |VIRTUAL_ENV|PYTHONUSERBASE|(PYENV|RBENV)_(ROOT|VERSION)|(NVM|ASDF)_DIR|(GDAL|PROJ)_(DATA|LIB|DRIVER_PATH)
    |SSL_CERT_(FILE|DIR)|(REQUESTS|CURL)_CA_BUNDLE|NODE_EXTRA_CA_CERTS|OPENSSL_CONF|XML_CATALOG_FILES""",
    re.VERBOSE,
)
_PYTHON_OF_IMAGE: Final = "/python/bin"
# Python and the shell's tools, which every item has, change their output for these.
_OF_TOOLS: Final = """
    PYTHONHASHSEED PYTHONIOENCODING PYTHONOPTIMIZE PYTHONUNBUFFERED PYTHONUTF8 SOURCE_DATE_EPOCH POSIXLY_CORRECT
    TIME_STYLE QUOTING_STYLE BLOCK_SIZE BLOCKSIZE GZIP BZIP2 XZ_OPT XZ_DEFAULTS
"""
# Users choose these names too, so the value tells whether one describes this machine.
_WITH_LOCAL_VALUE: Final = re.compile(
    r"""(?i:\w+_proxy)=(\w+://)?([^/]*@)?(localhost|127\.[0-9.]+|\[::1\])(:[0-9]+)?/?
    |(ENV|MAIL|PREFIX|TEMP|TMP)=(/|[A-Za-z]:\\).*|OS=Windows_NT|PROMPT=.*\$[PG].*|QT_\w+=(?!offscreen).*""",
    re.VERBOSE,
)
_CREDENTIAL_NAME: Final = re.compile(r"(?i)(KEY|TOKEN|SECRET|PASS(WORD|WD|PHRASE)?|CREDENTIALS?|AUTH|DSN)(_|$)")
_CREDENTIAL_PART: Final = re.compile(r"://[^/:@\s]*:([^/@\s]{4,})@|(?<![^\W_])((?=[a-zA-Z]*[0-9])[a-zA-Z0-9]{20,})")
_CREDENTIAL_CHARS_MIN: Final = 8


def settings(options: MapOptions) -> dict[str, str]:
    """Returns the variables of the time zone, the locale and the usual tools. They can change an item's result."""
    environment = {**os.environ, **options.env}
    found = {name: value for name, value in environment.items() if _is_setting(name) and value}
    return found | _time_zone(environment.get("TZ"))


def locale_files(options: MapOptions) -> Iterator[tuple[str, str]]:
    """Yields the paths, in a view and in this machine's cache, of the packed locales that not every node has.
    One that this machine lacks too is packed without files. One that it has and cannot pack is left out."""
    for name in sorted(locales.named_in(settings(options))):
        path = caches.cache_directory("locales") / locales.key_of(name)
        with contextlib.suppress(OSError):
            is_new = not (name.startswith("C.") or path.exists())
            if is_new and (files := locales.installed(name) or locales.compiled(name)):
                path.parent.mkdir(parents=True, exist_ok=True)
                write_atomic(path, locales.packed(files), durable=True)
            elif is_new and not locales.is_available(name):
                path = path.with_name("none")
                path.parent.mkdir(parents=True, exist_ok=True)
                if not path.exists():
                    write_atomic(path, locales.packed({}), durable=True)
        if os.path.isfile(path):
            yield f"{facts.LOCALES}/{name}", str(path)


def variables(options: MapOptions) -> dict[str, str]:
    """Returns the exported variables that only the user's own machines get."""
    return {
        name: value
        for name, value in os.environ.items()
        if _NAME.fullmatch(name)
        and not (name in options.env or name == "TZ" or _is_setting(name))
        and not (_OF_THIS_MACHINE.fullmatch(name) or _WITH_LOCAL_VALUE.fullmatch(f"{name}={value}"))
    }


def of_installations(options: MapOptions, *, python: str | None) -> dict[str, str]:
    """Returns the variables with which the user's own programs find their parts. `python` is how the command calls
    Python, or None if that has to be the node's."""
    found = {name: value for name, value in os.environ.items() if _OF_INSTALLATIONS.fullmatch(name)}
    # Nodes get only the name of a Python that the command calls by its path.
    first = (
        [_PYTHON_OF_IMAGE] if python is None else [os.path.abspath(os.path.dirname(python))] if "/" in python else []
    )
    found["PATH"] = ":".join([*first, *os.get_exec_path(), _PYTHON_OF_IMAGE])
    return {name: value for name, value in found.items() if name not in options.env}


def withheld_names(options: MapOptions) -> frozenset[str]:
    """Returns the names of the variables that the user has, and other people's nodes do not get."""
    return frozenset(variables(options).keys() - account().keys())


def account() -> dict[str, str]:
    """Returns the variables with the user's name. Most programs read them, and every node knows that name."""
    return {name: os.environ[name] for name in ("LOGNAME", "USER", "USERNAME") if name in os.environ}


def secret_data(exported: Mapping[str, str]) -> dict[str, bytes]:
    """Returns the content of a batch's secret. Its script sets only variables that the item does not have yet, so
    --env, --secret and the image take precedence. Raises InvalidArgument if there is too much."""
    lines = [f'[ "${{{name}+set}}" ] || export {name}={shlex.quote(value)}' for name, value in exported.items()]
    lines.append(f"export {facts.HAS_VARIABLES}=1")
    try:
        data = batch_variables.encoded("\n".join(lines).encode(errors="surrogateescape"))
    except ValueError:
        largest = max(exported, key=lambda name: len(exported[name]))
        what = "your exported variables are too large to go along"
        raise InvalidArgument(what, reason="BadInput", remedy=f"run the command with `env -u {largest}`") from None
    masked = sorted({text for name, value in exported.items() for text in _credentials(name, value)})
    return data | {f"{batch_variables.MASKED}{index}": text.encode() for index, text in enumerate(masked)}


def _is_setting(name: str) -> bool:
    return batch_variables.is_of_locale(name) or name in _OF_TOOLS.split()


def _credentials(name: str, value: str) -> Iterator[str]:
    """Yields what is masked in the output that the fabric shows. Masking every value would make errors unreadable."""
    if value.startswith(("/", "~", ".")):
        return
    if _CREDENTIAL_NAME.search(name) and len(value) >= _CREDENTIAL_CHARS_MIN:
        yield value.encode(errors="replace").decode()
    else:
        yield from (password or token for password, token in _CREDENTIAL_PART.findall(value))


def _time_zone(stated: str | None) -> dict[str, str]:
    """Returns TZ, and the zone's rules for a node or an image that lacks them."""
    zone = "/etc/localtime" if stated is None else stated.removeprefix(":") or "UTC"
    paths = [zone] if os.path.isabs(zone) else [os.path.join(directory, zone) for directory in zoneinfo.TZPATH]
    path = next(filter(os.path.isfile, paths), None)
    if path is None:  # a rule such as JST-9, or a system without such files
        return {"TZ": _current_offset() if os.path.isabs(zone) or stated is None else zone}
    if os.path.isabs(zone):
        zone = _name_of(path)
    if zone in ("UTC", "Etc/UTC"):
        return {"TZ": "UTC"}
    return {"TZ": zone, batch_variables.ZONE: base64.b64encode(zlib.compress(Path(path).read_bytes())).decode()}


def _name_of(path: str) -> str:
    """Returns the name of a zone's file. Node.js and Java know a zone only by its name."""
    if found := _ZONE_IN_PATH.search(os.path.realpath(path)):
        return found[1]
    with contextlib.suppress(OSError, ValueError):  # the file is a copy
        name = Path("/etc/timezone").read_text().strip()
        if Path("/usr/share/zoneinfo", name).read_bytes() == Path(path).read_bytes():
            return name
    return "Local"


def _current_offset() -> str:
    """Returns the present offset from UTC as a rule of POSIX, whose sign is the opposite of the usual one."""
    offset = time.strftime("%z")
    return f"<{offset}>{'-' if offset[0] == '+' else ''}{offset[1:3]}:{offset[3:5]}" if int(offset) else "UTC"
