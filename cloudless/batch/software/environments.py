"""Builds the packages and programs of a batch for each platform of its nodes, so nodes need no package index."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import tempfile
import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from cloudless.archive import tarstream
from cloudless.batch.core import artifacts
from cloudless.batch.files.contents import Content
from cloudless.batch.model import MapOptions
from cloudless.batch.software import conda_archive, environment_cache, imported, programs, targets, versions
from cloudless.batch.software.calls import Call
from cloudless.batch.software.environment_cache import Entry
from cloudless.batch.software.hosts import Hosts
from cloudless.batch.software.packages import NODES_OWN, Requirements
from cloudless.batch.software.wishes import Wish
from cloudless.core.syntax import saved_text
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host.python_packages import installation
from cloudless.host.python_packages.interpreter import Interpreter

# The order in which a series is taken from conda-forge: the one with the most wheels first.
_SERIES: Final = ("3.13", "3.12", "3.14", "3.15", "3.11", "3.10", "3.9", "3.8", "3.7")
_NOT_TO_BE_HAD: Final = re.compile(r"\bwheels?\b(?!/)|is no version of")
_MTIME_S: Final = 946_684_800  # of every file, so that equal packages have one digest


class Environments:
    """Builds a batch's environments. `store` takes an archive, and returns its span. `packages` and `programs` have the
    spans by platform; a platform without an entry gets no items, unless none has one. `uses_system`: items run the
    user's own programs, and with `uses_own_python` also their Python."""

    def __init__(
        self,
        options: MapOptions,
        *,
        store: Callable[[Content], str],
        note: Callable[[str], None],
        pythons: Sequence[Call] = (),
    ) -> None:
        self._options, self._store, self._note, self._pythons = options, store, note, pythons
        self.packages: dict[str, str] = {}
        self.programs: dict[str, str] = {}
        self.granted: set[str] = set()  # the wished packages that some platform has got
        self.uses_system = self.uses_own_python = False
        self.has_users_packages = False  # a part of them, at their versions
        self.archives: list[Content] = []
        self._without_programs: set[str] = set()
        self._announced: set[tuple[str, Interpreter]] = set()

    def build(self, wanted: Requirements, platforms: Sequence[targets.Target], hosts: Hosts) -> None:
        """Builds and stores the packages and programs for each platform. Raises InvalidArgument, and FailedPrecondition
        (BuildFailed, NoNodes, ProgramDiffers, ToolMissing) if no node is served."""
        for note in wanted.notes:
            self._note(note)
        try:
            self._build_all(wanted, platforms, hosts)
        except FailedPrecondition as error:
            can_show_python = hosts.platforms and hosts.have_containers and wanted.users and not self.uses_system
            is_stated = wanted.programs or self._options.requirements  # the user's Python cannot stand in for those
            if is_stated or not can_show_python or error.reason not in ("BuildFailed", "ToolMissing"):
                raise
            self._note(f"note: items run with the Python of this computer: {error.message}")
            self.packages.clear()
            self.programs.clear()
            self._build_all(wanted._replace(needs_system=True), platforms, hosts._replace(are_all=True))

    def _build_all(self, wanted: Requirements, platforms: Sequence[targets.Target], hosts: Hosts) -> None:
        stated = set(map(_package, wanted.programs))
        wishes = [wish for wish in wanted.wishes if _package(wish.package) not in stated]
        if "r-base" in stated:  # the user's libraries are for another R
            wishes = [Wish(wish.package) if wish.package.startswith("r-") else wish for wish in wishes]
        wanted = wanted._replace(wishes=tuple(wishes))
        if (wanted.needs_system or any(wish.version for wish in wanted.wishes)) and platforms:
            wanted, platforms = self._with_users_versions(wanted, platforms, hosts)
        self._build_packages(wanted, platforms)
        for key in self._without_programs - self.programs.keys() if self.programs else ():  # they use their own
            self.programs[key] = self._store(Content.of(conda_archive.joined(())[1]))

    def _build_packages(self, wanted: Requirements, platforms: Sequence[targets.Target]) -> None:
        """Where a list leaves a choice, the user's installed versions come first."""
        python = wanted.users and wanted.users.python
        has_list = wanted.is_listed and (wanted.file or wanted.listed)
        is_locked = wanted.constraints or (wanted.file and re.fullmatch(r"uv\.lock|pylock.*\.toml", wanted.file.name))
        self.has_users_packages = bool(python) and not is_locked
        if not (python and has_list) or is_locked:
            self._build_with_fallbacks(wanted, platforms)
            return
        constrained = wanted._replace(constraints=python.constraints())
        try:
            self._build(constrained, platforms)
        except FailedPrecondition as error:
            allows_users_versions = _NOT_TO_BE_HAD.search(error.message)
            if self._build_with_fallbacks(constrained if allows_users_versions else wanted, platforms):
                self.has_users_packages = False
                self._note(f"note: {wanted.origin} rules out some of your installed versions, so items get others")

    def _build_with_fallbacks(self, wanted: Requirements, platforms: Sequence[targets.Target]) -> bool:
        """Returns True if it has built what is wanted, and False if it has built a fallback."""
        first = wanted
        for fallback in wanted.fallbacks:
            try:
                self._build(wanted, platforms)
                break
            except (FailedPrecondition, InvalidArgument) as error:
                if error.reason not in ("BuildFailed", "ToolMissing", "BadInput"):
                    raise
                instead = "your installed versions" if wanted.is_optional else "the usual builds of your versions"
                self._note(f"note: items get {instead}: {error.message}")
            if wanted.is_optional:
                asked = tuple(spec for spec in self._options.programs if spec != NODES_OWN)
                wanted = Requirements(wanted.origin, None, programs=asked, wishes=wanted.wishes, users=wanted.users)
            wanted = wanted._replace(listed=fallback)
        else:
            self._build(wanted, platforms)
        return wanted is first

    def _with_users_versions(
        self, wanted: Requirements, platforms: Sequence[targets.Target], hosts: Hosts
    ) -> tuple[Requirements, Sequence[targets.Target]]:
        """Chooses between conda-forge and the user's own programs. Returns what is left to build, and the platforms
        that can have the user's versions."""
        needed = [wish for wish in wanted.wishes if wish.version and wish.is_certain]
        causes = {target: self._why_lacking(wanted, needed, target.python) for target in platforms if not hosts.are_all}
        if served := [target for target, cause in causes.items() if not cause]:
            for cause in sorted(set(filter(None, causes.values()))):
                self._note(f"warning: some nodes get no items: {cause}")
            return wanted, served
        if wanted.needs_system and not hosts.platforms:
            what = "only this computer, or an own machine of its kind with containers, can show the files of its system"
            raise FailedPrecondition(what, reason="NoOwnNodes", remedy=f"--with {NODES_OWN} runs items without them")
        if not hosts.platforms:
            flags = " ".join(f"--with {wish.package}" for wish in needed)
            remedy = f"{flags} takes conda-forge's version, and --with {NODES_OWN} what the nodes have"
            what = f"no node can run your own programs, and {min(causes.values())}"
            raise FailedPrecondition(what, reason="ProgramDiffers", remedy=remedy)
        if causes:
            self._note(
                f"note: items run only on your own machines of this kind, with your programs: {min(causes.values())}"
            )
        self.uses_system = True
        self.granted.update(wish.package for wish in wanted.wishes if wish.version)
        lacking = (wish for wish in wanted.wishes if not wish.version and wish.package != "coreutils")
        # The node's Python may not load with the user's libraries, so it serves only packages that the user lacks.
        has_list = wanted.origin is not None and wanted.is_listed
        if hosts.have_containers and not (wanted.programs or self._options.requirements):
            self.uses_own_python = not (has_list and imported.of_calls(self._pythons).lacking)
        wanted = Requirements(None, None) if self.uses_own_python else wanted
        return wanted._replace(wishes=tuple(lacking)), hosts.platforms

    def _why_lacking(self, wanted: Requirements, needed: Sequence[Wish], python: Interpreter) -> str:
        """Returns why conda-forge cannot give a platform the series of these programs, or "" if it can."""
        if wanted.needs_system:
            return "the command needs files of your system"
        if unknown := [wish.package for wish in needed if wish.version == versions.UNKNOWN]:
            return f"your {unknown[0]} has no known version"
        try:
            if needed:
                self._with_wishes(wanted, needed, python)
        except FailedPrecondition as error:
            return error.message.splitlines()[0]
        return ""

    def _build(self, wanted: Requirements, platforms: Sequence[targets.Target]) -> None:
        """Builds for each platform, and adds a Python from conda-forge if no node's own one will do."""
        fitting = [platform for platform in platforms if targets.fits(platform.python.version, wanted.python)]
        if series := _users_series(wanted):
            fitting = [platform for platform in platforms if platform.python.series == series]
        is_needed = wanted.file or wanted.listed or wanted.programs or len(fitting) < len(platforms)
        if not (is_needed or (wanted.wishes and platforms)):
            return
        if not platforms:
            remedy = "join one, or upgrade them: cloudlessctl get nodes"
            raise FailedPrecondition("no node can run batches", reason="NoNodes", remedy=remedy)
        names_python = series or "python" in map(_package, wanted.programs)
        if not fitting and not names_python:
            self._note(f"note: no node has a Python {wanted.python}, which {wanted.origin} requires, so one goes along")
            wanted = wanted._replace(programs=(*wanted.programs, f"python={_series_for(wanted)}"))
            names_python = "python"
        failures = []
        for target in platforms:
            try:
                self._build_for(target, wanted, is_partial=0 < len(fitting) < len(platforms))
            except FailedPrecondition as error:
                if error.reason != "BuildFailed":
                    raise
                failures.append(error)
        if len(failures) == len(platforms):
            if series:
                other = f"--with python=3.X takes another Python than your {series}, and --with {NODES_OWN} the nodes'"
                failures[0].remedy = f"{failures[0].remedy}; {other}"
            if names_python or self._options.image:  # the Python is already chosen
                raise failures[0]
            if not (series := _series_with_wheels(wanted, zip(platforms, failures, strict=True), self._note)):
                raise failures[0]
            self._note(f"note: the packages have wheels only for another Python, so {series} goes along")
            self._build(wanted._replace(programs=(*wanted.programs, f"python={series}")), platforms)
            return
        for failure in failures:
            self._note(f"warning: some nodes get no items: {failure.message}")

    def _build_for(self, target: targets.Target, wanted: Requirements, *, is_partial: bool) -> None:
        """Builds and stores one platform's archives. With `is_partial`, even a batch without packages has an archive of
        them, which marks the nodes that fit."""
        python, found = target.python, self._wished(wanted, target.python)
        if found is None and wanted.programs:
            found = self._programs(wanted, python)
        if found is not None:
            python = python._replace(version=found.python or python.version)
        if (series := _users_series(wanted)) and python.series != series:
            with_python = wanted._replace(programs=(*wanted.programs, f"python={series}"))
            self._build_for(target, with_python, is_partial=is_partial)
            return
        if not targets.fits(python.version, wanted.python):
            what = f"{wanted.origin} requires Python {wanted.python}, not {python}"
            raise FailedPrecondition(what, reason="BuildFailed", remedy=f"use --with python={_series_for(wanted)}")
        if wanted.file or wanted.listed or is_partial:
            installed = self._packages(wanted, python, found.distributions if found else ())
            self.packages[target.key] = self._store(installed.content)
            self.archives.append(installed.content)
        if found is not None:
            self.programs[target.key] = self._store(found.content)
            self.archives.append(found.content)
        else:
            self._without_programs.add(target.key)

    def _wished(self, wanted: Requirements, python: Interpreter) -> Entry | None:
        """Returns the wanted programs with as many wishes as can be had, or None if none can."""
        known = [wish for wish in wanted.wishes if wish.version != versions.UNKNOWN]
        if not (known and programs.supports(python)):
            return None
        with contextlib.suppress(FailedPrecondition):
            return self._with_wishes(wanted, known, python)
        kept = [wish for wish in known if wish.version and wish.is_certain]
        for wish in [wish for wish in known if wish not in kept]:
            try:
                self._with_wishes(wanted, [*kept, wish], python)
                kept.append(wish)
            except FailedPrecondition as error:
                self._note(f"note: {wish.package} does not go along: {error.message.splitlines()[0]}")
                if error.reason == "ToolMissing" or error.remedy == programs.NOT_REACHED:
                    break
        return self._with_wishes(wanted, kept, python) if kept else None

    def _with_wishes(self, wanted: Requirements, wishes: Sequence[Wish], python: Interpreter) -> Entry:
        """Returns the programs with these, at the user's versions or in their series. Raises FailedPrecondition."""
        exact, series = (tuple(wish.spec(is_exact=is_exact) for wish in wishes) for is_exact in (True, False))
        try:
            found = self._programs(wanted._replace(programs=(*wanted.programs, *exact)), python)
        except FailedPrecondition as error:
            if exact == series or error.remedy == programs.NOT_REACHED:
                raise
            found = self._programs(wanted._replace(programs=(*wanted.programs, *series)), python)
        self.granted.update(wish.package for wish in wishes)
        return found

    def _programs(self, wanted: Requirements, python: Interpreter) -> Entry:
        """Returns the archive of the wanted conda programs, from the cache or else from their channels."""
        channels, has_gpu = wanted.channels or ("conda-forge",), self._options.gpus > 0
        key = environment_cache.key_of(sorted(wanted.programs), channels, python, has_gpu)
        if (entry := environment_cache.load(key)) is None:
            if names := [_name(spec) for spec in wanted.programs if (_package(spec), python) not in self._announced]:
                self._note(f"fetching {', '.join(names)[:200]} for {python.machine}")
            self._announced.update((_package(spec), python) for spec in wanted.programs)
            found = programs.fetch(wanted.programs, channels, python, has_gpu=has_gpu)
            extents, end = conda_archive.joined(found.frames)
            entry = Entry(Content.of(*extents, end).digest, extents, end, found.python, found.distributions)
            if not any(source.startswith(("file:", "/", ".")) for source in (*channels, *wanted.programs)):
                environment_cache.save(key, entry)
        return entry

    def _packages(self, wanted: Requirements, python: Interpreter, provided: Collection[str]) -> Entry:
        """Returns the archive of the wanted Python packages, from the cache or else newly installed. Packages from this
        machine's files are installed each time, because they change without their list."""
        wanted = wanted._replace(origin=(origin := wanted.origin or Path("the command")))
        with tempfile.TemporaryDirectory(prefix="cloudless-map-") as scratch:
            listed, directory = _list_file(wanted, Path(scratch)), Path(scratch, "packages")
            if not listed.exists():
                return environment_cache.keep(archive(directory))
            if not python.version:
                raise targets.unknown_python(self._options)
            lists = environment_cache.lists_in(listed, home := origin.parent)
            kind = python, sorted(provided), bool(self._options.image), *wanted.constraints
            key = environment_cache.key_of(lists, home.absolute(), *kind)
            if (entry := environment_cache.load(key)) is None:
                self._note(f"installing the packages of {wanted.origin} for {python}")
                # A package that the user lists keeps the listed version, even if a program brings another.
                text = saved_text.decode(listed.read_bytes(), "replace")
                words = set(re.findall(r"[\w.]+", text.replace("-", "_").lower()))
                is_local = installation.install(
                    listed,
                    directory,
                    python,
                    directory=None if wanted.project else home,
                    constraints=wanted.constraints,
                    provided=sorted(name for name in provided if name.lower() not in words),
                    on_build=lambda names: self._note(f"building {names} from source, for lack of a wheel"),
                )
                notes = () if self._options.image else tuple(self._use_headless_opencv(directory, python))
                entry = replace(environment_cache.keep(archive(directory)), notes=notes)
                if lists is not None and not is_local:
                    environment_cache.save(key, entry)
        for note in entry.notes:
            self._note(note)
        return entry

    def _use_headless_opencv(self, packages: Path, python: Interpreter) -> Iterator[str]:
        """Replaces OpenCV wheels, which need a desktop's libraries, with headless ones. Yields a note for each."""
        for info in sorted(packages.glob("opencv_*python-*.dist-info"), key=lambda path: len(path.name)):
            name, _, version = info.stem.partition("-")
            listed, twin = packages.with_name(f"{name}.txt"), packages.with_name(name)
            listed.write_text(f"{name}_headless=={version}")
            try:
                installation.install(listed, twin, python, provided=["numpy"])
            except FailedPrecondition:  # the items' error then names the library that they lack
                continue
            yield f"note: nodes have no display, so {name.replace('_', '-')}-headless is used"
            for directory in (packages / "cv2", packages / f"{name}.libs"):
                shutil.rmtree(directory, ignore_errors=True)
            shutil.copytree(twin, packages, dirs_exist_ok=True)


def _name(spec: str) -> str:
    """Returns a match spec without its channel, whose URL may have a password."""
    return spec.rpartition("::")[2]


def _package(spec: str) -> str:
    return re.split(r"[^\w.-]", _name(spec))[0]


def _list_file(wanted: Requirements, scratch: Path) -> Path:
    """Returns the file that lists the Python packages. It does not exist if there are none."""
    assert wanted.origin is not None
    listed, home = wanted.file or scratch / "requirements.txt", wanted.origin.parent.absolute()
    if wanted.project:
        (listed := scratch / "pyproject.toml").write_text(wanted.project, encoding="utf-8")
    elif wanted.listed:
        listed.write_text("\n".join(_anchored(line, home) for line in wanted.listed), encoding="utf-8")
    return listed


def _anchored(line: str, home: Path) -> str:
    """Makes the path in a -r or -c line absolute, because uv would look beside the temporary list."""
    included = re.fullmatch(r"(-r|-c|--requirement|--constraint)[\s=]*(?:file:)?([^:]+)", line)
    return f"{included[1]} {(home / included[2]).as_uri()}" if included else line


def _users_series(wanted: Requirements) -> str:
    """Returns the series of the user's Python, unless the batch asks for another."""
    python = wanted.users and wanted.users.python
    if not python or "python" in map(_package, wanted.programs) or not targets.fits(python.version, wanted.python):
        return ""
    return python.series


def _series_for(wanted: Requirements) -> str:
    """Returns the preferred Python series that meets the requirement. Raises FailedPrecondition if none does."""
    for series in _SERIES:
        if targets.fits(series, wanted.python):
            return series
    what = f"{wanted.origin} requires Python {wanted.python}, which no node has"
    raise FailedPrecondition(what, reason="BuildFailed", remedy="correct it, or name a version: --with python=3.X")


def _series_with_wheels(
    wanted: Requirements, failures: Iterable[tuple[targets.Target, FailedPrecondition]], note: Callable[[str], None]
) -> str:
    """Returns another series of Python for which the packages can be installed, or nothing.

    Each series is tried, because uv names the versions that have wheels only for a package without a source archive.
    """
    for target, failure in failures:
        compiled = installation.needing_wheels(failure)
        if not compiled or wanted.origin is None or not programs.supports(target.python):
            continue
        note(f"looking for a Python for which {', '.join(sorted(compiled))} has a wheel")
        for series in _SERIES:
            if series == target.python.series or not targets.fits(series, wanted.python):
                continue
            with tempfile.TemporaryDirectory(prefix="cloudless-map-") as scratch:
                try:
                    installation.install(
                        _list_file(wanted, Path(scratch)),
                        Path(scratch, "packages"),
                        target.python._replace(version=series),
                        directory=None if wanted.project else wanted.origin.parent,
                        constraints=wanted.constraints,
                        on_build=lambda _: None,
                        never_built=compiled,
                    )
                except FailedPrecondition as error:
                    compiled |= installation.needing_wheels(error)
                else:
                    return series
    return ""


def archive(directory: Path) -> Iterator[bytes]:
    """Yields a tar archive of installed packages, compressed with gzip. Every file may be run, because Windows does not
    record which are programs, and none may be written."""
    deflater = zlib.compressobj(1, wbits=31)
    for path in sorted(filter(Path.is_file, directory.rglob("*"))):
        with path.open("rb") as file:
            name, status = path.relative_to(directory).as_posix(), os.fstat(file.fileno())
            entry = tarstream.Entry(name, tarstream.Kind.FILE, 0o555, status.st_size, _MTIME_S)
            yield deflater.compress(tarstream.header(entry))
            while data := file.read(artifacts.PART_BYTES):
                yield deflater.compress(data)
            yield deflater.compress(tarstream.padding(status.st_size))
    yield deflater.compress(tarstream.END) + deflater.flush()
