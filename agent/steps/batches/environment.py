"""Installs what a batch brings to a warm replica: packages, programs, and its user's time zone and locales."""

import base64
import contextlib
import hashlib
import os
import shlex
import stat
import zlib
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final

import msgspec

from cloudless.agent.cache.contents import ContentCache
from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.batches import venv
from cloudless.agent.steps.shared_files import entered, filling, regular, remove
from cloudless.archive import tarstream
from cloudless.batch.core import facts, relocation
from cloudless.batch.core.artifacts import Span
from cloudless.core import batch_variables
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.host import locales
from cloudless.machine import machine_id

PACKAGES: Final = "packages"
PROGRAMS: Final = "programs"
_WORLD: Final = "world"  # has the directories `zoneinfo`, `locales` and `venv`, and the watch of Python
_LISTING: Final = ".listing"  # in a cached environment: the digest of its files' names, sizes and times
_WITHOUT_LOCALES: Final = ("-android", "-musl")  # these sort and format as in C.UTF-8, whatever the locale
_ZONE_BYTES_MAX: Final = 2**20
# Items may write to these, or each would compile the modules and scan the fonts again.
_MODULE_CACHE: Final = "__pycache__"
_FONT_CACHE: Final = "./var/cache/fontconfig"

# The loader of the built-in image finds its libraries without this variable, which would override those of programs.
_LEAVE_IMAGE: Final = 'if [ "$LD_LIBRARY_PATH" = /python/shared ]; then unset LD_LIBRARY_PATH; fi'
# The name of the zone stays in TZ for programs with their own rules, such as Node.js. musl ignores TZDIR.
_USE_ZONE: Final = """\
unset %(rules)s
if [ ! -r "/usr/share/zoneinfo/$TZ" ]; then
  export TZDIR=%(zones)s
  if [ -e /etc/alpine-release ]; then TZ="$TZDIR/$TZ"; fi
fi"""
# Some activation scripts need bash, so they run in a shell of their own, which prints the variables that they set.
_ACTIVATE: Final = """\
${BASH_VERSION:+set -o posix}; before=$(export -p); ${BASH_VERSION:+set +o posix}
for script in "$CONDA_PREFIX"/%s/*.sh; do command . "$script"; done >/dev/null 2>&1
${BASH_VERSION:+set -o posix}
export -p | while IFS= read -r line; do
  case "$before" in *"$line"*) continue ;; esac
  name=${line#export }
  case " $* " in *" ${name%%%%=*} "*) ;; *) printf '%%s\\n' "$line" ;; esac
done"""


class Environment:
    """Manages one replica's packages and programs. `platform` selects the packages and programs. `own_python`: the
    replica is a process, and gets the agent's interpreter as `python`. `seen_at` is the path at which the replica sees
    the batch's directory. `kept` is the cache of unpacked environments, with the batch's namespace."""

    def __init__(
        self,
        each: BatchCommand,
        *,
        platform: str,
        own_python: bool,
        seen_at: str,
        kept: tuple[ContentCache, str] | None = None,
    ) -> None:
        self._each, self._platform, self._own_python, self.seen_at = each, platform, own_python, seen_at
        self._kept, self._lacks_locale = kept, False
        self._sealed: dict[str, tuple[str, int]] = {}  # by directory: its key, and the time of its last change

    async def install(
        self, root: int, store: Artifacts, users_locale: Callable[[str], Awaitable[bytes]] | None = None
    ) -> None:
        """Fills the batch's directory, unless that was done. `users_locale` returns a packed locale by its name. Raises
        OSError, ValueError and CloudlessError."""
        wanted = {
            name: spans for name, spans in ((PROGRAMS, self._each.programs), (PACKAGES, self._each.packages)) if spans
        }
        if self._each.home and self._platform.endswith(_WITHOUT_LOCALES):
            await self._do_without_locale(users_locale)
        for name, spans in wanted.items():
            if self._platform not in spans:
                what = f"the batch has no {'Python packages' if name == PACKAGES else name} for {self._platform}"
                raise InvalidArgument(
                    what, remedy="a batch that starts while this node is joined gets them, or says why not"
                )
        for name, spans in wanted.items():
            if not os.access(name, os.F_OK, dir_fd=root, follow_symlinks=False):
                span, unfinished = Span.parse(spans[self._platform]), f"new-{name}"
                prefix = self.seen_at if name == PROGRAMS else ""
                key = hashlib.sha256(f"{span.digest} {prefix}".encode()).hexdigest()[:32]
                await blocking(remove, root, unfinished)
                if not await blocking(self._take_kept, key, root, unfinished):
                    in_frames = name == PROGRAMS
                    await store.unpack(span, root, unfinished, compressed=True, writable=False, in_frames=in_frames)
                    await blocking(self._finish, root, unfinished, name)
                self._sealed[name] = key, await blocking(_put_in_place, root, unfinished, name)
        if self._own_python:
            await blocking(_link_python, root)
        if not os.access(_WORLD, os.F_OK, dir_fd=root, follow_symlinks=False):
            found = {name: await blocking(self._own_locale, name) for name in locales.named_in(self._each.env)}
            for name in [name for name, files in found.items() if not files]:
                packed = await users_locale(name) if users_locale else b""
                if not (packed or self._lacks_locale) and name in locales.needed_by(self._each.env):
                    remedy = "install the package locales there, or pass --env LC_ALL=C.UTF-8"
                    raise InvalidArgument(f"it lacks your locale {name}", remedy=remedy)
                # Without any files, programs would treat text as ASCII.
                found[name] = locales.unpacked(packed) or await blocking(locales.installed, "C.UTF-8")
            await blocking(self._write_world, root, found)

    async def _do_without_locale(self, users_locale: Callable[[str], Awaitable[bytes]] | None) -> None:
        """A process on Android finds its programs only through PATH, so the view can tell which items consult the
        user's locale. Raises InvalidArgument on any other node, and for another encoding."""
        is_phone = self._own_python and self._platform.endswith("-android")
        for name in sorted(locales.needed_by(self._each.env)):
            packed = await users_locale(name) if users_locale else b""
            if packed and not locales.unpacked(packed):  # the user lacks it too
                continue
            if not (is_phone and name.lower().endswith((".utf-8", ".utf8"))):
                raise InvalidArgument(f"its C library lacks your locale {name}", remedy="pass --env LC_ALL=C.UTF-8")
            self._lacks_locale = True

    def _own_locale(self, name: str) -> dict[str, bytes]:
        """Returns the node's files of a locale, which are sure to fit its C library, or none."""
        kept, key = self._kept, locales.key_of(name)
        if files := locales.installed(name):
            return files
        if kept and (file := kept[0].open(kept[1], key)):
            with file:
                if files := locales.unpacked(file.read()):
                    return files
        data = locales.packed(files := locales.compiled(name))
        if files and kept and (download := kept[0].begin(kept[1], key, len(data), is_shared=True)):
            download.write(data)
            download.end(is_whole=True)
        return files

    def _write_world(self, root: int, by_locale: Mapping[str, Mapping[str, bytes]]) -> None:
        """Writes the files of the user's time zone and locales."""
        files = {f"locales/{name}/{path}": data for name, own in by_locale.items() for path, data in own.items()}
        files[venv.WATCH_FILE] = venv.WATCH.encode()
        if zone := self._each.env.get(batch_variables.ZONE):
            try:
                rules = zlib.decompressobj().decompress(base64.b64decode(zone), _ZONE_BYTES_MAX)
            except zlib.error as error:
                raise ValueError(f"the time zone is damaged: {error}") from None
            files[f"zoneinfo/{self._each.env.get('TZ', 'UTC')}"] = rules
        with filling(root, _WORLD, writable=False) as top:  # writable for the item that makes the virtual environment
            for path, data in files.items():
                *parents, name = tarstream.parts(path)
                with entered(top, *parents, make=True) as directory:
                    _write(directory, name, data, mode=0o444)

    def _take_kept(self, key: str, root: int, name: str) -> bool:
        """Moves an unpacked environment out of the cache, and returns whether the cache had it intact."""
        if self._kept is None or not self._kept[0].take_tree(self._kept[1], key, root, name):
            return False
        with contextlib.suppress(OSError), entered(root, name) as top:
            listing = _read(top, _LISTING)[0]
            os.unlink(_LISTING, dir_fd=top)
            if listing == _listing(top):
                return True
        remove(root, name)
        return False

    def _finish(self, root: int, unfinished: str, name: str) -> None:
        """Replaces the prefix in unpacked programs, and makes the environment read-only."""
        with entered(root, unfinished) as top:
            if name == PROGRAMS:
                _relocate(top, os.fsencode(f"{self.seen_at}/{PROGRAMS}"))
            _seal(top)

    def keep(self, root: int) -> None:
        """Moves what no item has changed to the cache, with its compiled modules. It blocks. Call it only once the
        replica has no processes."""
        for name, (key, sealed_ns) in self._sealed.items():
            if name == PROGRAMS and self._own_python:  # they contain their path, which is new for each process
                continue
            with contextlib.suppress(OSError), entered(root, name) as top:
                if self._kept and (size_bytes := _size_if_unchanged(top, sealed_ns)):
                    os.fchmod(top, 0o755)  # only root may move a directory that is read-only
                    _write(top, _LISTING, _listing(top), mode=0o444)
                    self._kept[0].keep_tree(self._kept[1], key, root, name, size_bytes=size_bytes)

    def shell_lines(self, *, has_users_system: bool = False, runs_python: bool = False) -> list[str]:
        """Returns the lines with which an item's script enters the environment, after the user's variables are set."""
        root = f'"${batch_shell.DIRECTORY_VARIABLE}"'
        lines = [f'export PATH={root}/bin:"$PATH"'] if self._own_python else []
        if batch_variables.ZONE in self._each.env:
            lines.append(_USE_ZONE % {"zones": f"{root}/{_WORLD}/zoneinfo", "rules": batch_variables.ZONE})
        if locales.named_in(self._each.env) and not has_users_system:
            lines.append(f"export LOCPATH={root}/{_WORLD}/locales")
        if self._each.programs:
            lines += [f'export CONDA_PREFIX={root}/{PROGRAMS} PATH={root}/{PROGRAMS}/bin:"$PATH"', _LEAVE_IMAGE]
            lines.append(_activation(kept=self._each.env.keys() - {"PATH"}))
        if self._each.packages or runs_python or self._lacks_locale:
            lines.append(venv.entering(root, f"{root}/{_WORLD}/venv"))
        if self._lacks_locale:
            lines.append(f'export PATH="$CLOUDLESS_ROOT"{facts.OF_LOCALE}:"$PATH"')
        return lines


def _activation(*, kept: Iterable[str]) -> str:
    """Returns the line that runs the activation scripts of the programs. They do not change the `kept` variables."""
    arguments = shlex.join(["-c", _ACTIVATE % relocation.ACTIVATION, "activate", *sorted(kept)])
    printed = f'if command -v bash >/dev/null; then shell=bash; else shell=sh; fi; exec "$shell" {arguments} </dev/null'
    return f'if [ -d "$CONDA_PREFIX/{relocation.ACTIVATION}" ]; then eval "$({printed})"; fi'


def _relocate(top: int, prefix: bytes) -> None:
    """Rewrites the prefix placeholders in the installed conda packages' files to `prefix`."""
    if not os.listdir(top):  # conda-forge has no programs for this platform
        return
    with entered(top, relocation.LISTS) as lists:
        contents = [_read(lists, name)[0] for name in os.listdir(lists)]
    for content in contents:
        for placeholder in msgspec.json.decode(content, type=list[relocation.Placeholder]):
            *parents, name = tarstream.parts(placeholder.path)
            # Another package may have replaced the file by a link.
            with entered(top, *parents) as directory, contextlib.suppress(FileNotFoundError):
                data, mode = _read(directory, name)
                data = relocation.relocated(data, placeholder, prefix)
                os.unlink(name, dir_fd=directory)
                _write(directory, name, data, mode=mode & 0o555)


def _write(directory: int, name: str, data: bytes, *, mode: int) -> None:
    with open(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, dir_fd=directory), "wb") as file:
        os.fchmod(file.fileno(), mode)
        file.write(data)


def _read(directory: int, name: str) -> tuple[bytes, int]:
    """Returns the content and the mode of a file."""
    with regular(directory, name) as descriptor, open(descriptor, "rb", closefd=False) as file:
        return file.read(), stat.S_IMODE(os.fstat(descriptor).st_mode)


def _seal(top: int) -> None:
    """Makes the directories read-only, like their files, so that no item changes them for the others."""
    for path, directories, files, directory in os.fwalk(dir_fd=top):
        if any(name.endswith(".py") for name in files):
            with entered(directory, _MODULE_CACHE, make=True):
                pass
        directories[:] = (name for name in directories if name != _MODULE_CACHE)
        os.fchmod(directory, 0o777 if path == _FONT_CACHE else 0o555)


def _put_in_place(root: int, unfinished: str, name: str) -> int:
    """Renames a finished environment into place, and returns the time of that by the file system's clock."""
    with entered(root, unfinished) as top:
        os.fchmod(top, 0o555)
        os.rename(unfinished, name, src_dir_fd=root, dst_dir_fd=root)
        return os.fstat(top).st_ctime_ns


def _size_if_unchanged(top: int, sealed_ns: int) -> int:
    """Returns an environment's size, or 0 if more than its caches has changed since it was sealed. Items may own the
    files, but cannot set a change's time back."""
    size_bytes = 0
    for path, _, files, directory in os.fwalk(dir_fd=top):
        found = [os.fstat(directory), *(os.stat(name, dir_fd=directory, follow_symlinks=False) for name in files)]
        is_cache = path == _FONT_CACHE or path.endswith(f"/{_MODULE_CACHE}")
        if not is_cache and any(status.st_ctime_ns > sealed_ns for status in found):
            return 0
        size_bytes += sum(512 * status.st_blocks for status in found)
    return size_bytes


def _listing(top: int) -> bytes:
    """Returns a digest of the names, sizes and times of an environment's files. They are never synced, so it also
    changes with every boot."""
    found = []
    for path, _, files, directory in os.fwalk(dir_fd=top):
        for name in files:
            status = os.stat(name, dir_fd=directory, follow_symlinks=False)
            found.append((path, name, status.st_size, status.st_mtime_ns))
    return hashlib.sha256(repr((machine_id(), sorted(found))).encode()).digest()


def _link_python(root: int) -> None:
    """Creates `bin/python` and `bin/python3` as links to the batch interpreter, unless they exist."""
    with entered(root, "bin", make=True) as directory:
        for name in ("python", "python3"):
            with contextlib.suppress(FileExistsError):
                os.symlink(batch_shell.interpreter(), name, dir_fd=directory)
