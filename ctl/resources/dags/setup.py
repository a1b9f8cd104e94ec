"""Reads what a project states about its Airflow: in a Compose file, a Dockerfile, Astronomer's files and
airflow.cfg."""

import configparser
import json
import os
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Final

import yaml

from cloudless.airflow_runtime import PROJECT
from cloudless.airflow_runtime.environment import ASTRONOMER
from cloudless.ctl.resources.dags.text import is_shared, repository_of, text_of
from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, parse_dotenv
from cloudless.manifest.foreign.compose.files.variables import InterpolationError, interpolate

APP: Final = "/app"  # the runtime is there, so a project at this path gets a link for each of its entries
_COMPOSE: Final = re.compile(r"(docker-)?compose([.-].*)?\.ya?ml")
_ASTRONOMER: Final = re.compile(r"astro-runtime|astrocrpublic|astronomer")
_IMAGE: Final = re.compile(r"(?:apache/|bitnami\w*/|puckel/docker-)airflow[^:\s]*(?::(?:slim-)?(\d+\.\d+(?:\.\d+)?))?")
_PYTHON: Final = re.compile(r"python[:-]?3\.(\d+)")  # in the name of an image
_EXEC_FORM: Final = str.maketrans("[],", "   ")
_PIP_VALUES: Final = ("-c", "--constraint", "-i", "--index-url", "--extra-index-url", "-f", "--timeout", "--python")
_HARMLESS: Final = re.compile(
    r"(sudo )?(apt|apt-get|rm|chown|chmod|set|echo|true|groupadd|useradd|usermod|deactivate|(source|\.) \S*/activate)\b"
)
# Those that change which DAGs, runs and results there are. The file has a value for each of some hundred others.
_OF_CONFIG: Final = {
    "core": (
        *("default_timezone", "dag_ignore_file_syntax", "default_task_retries", "allowed_deserialization_classes"),
        "enable_xcom_pickling",
    ),
    "scheduler": ("catchup_by_default", "create_cron_data_intervals", "create_delta_data_intervals"),
}


@dataclass(frozen=True, slots=True)
class Stated:
    value: str = field(repr=False)
    file: Path
    is_private: bool = False  # it is from a file that is not meant to be committed


@dataclass(slots=True)
class Setup:
    """Holds what a project states about its Airflow. It is empty for a directory that nothing marks as such a
    project."""

    base: Path  # the outermost directory with one of `files`
    files: list[Path] = field(default_factory=list)
    version: str = ""  # of Airflow
    python: int = 0  # the minor version of the Python that its image names
    home: str = PROJECT
    mounts: dict[str, Path] = field(default_factory=dict)  # by the path in the container
    copies: dict[str, Path] = field(default_factory=dict)
    directories: list[str] = field(default_factory=list)
    foreign: set[Path] = field(default_factory=set)  # what other services mount
    service: str = ""  # of Compose: the one that runs tasks
    services: list[str] = field(default_factory=list)  # those that are not Airflow's
    environment: dict[str, Stated] = field(default_factory=dict)
    variables: dict[str, Stated] = field(default_factory=dict)
    connections: dict[str, Stated] = field(default_factory=dict)
    pools: dict[str, str] = field(default_factory=dict)
    requirements: list[str] = field(default_factory=list)
    requirement_files: list[Path] = field(default_factory=list)
    virtual_environments: list[str] = field(default_factory=list)  # their paths in the container
    packages: list[str] = field(default_factory=list)  # of the system
    warnings: list[str] = field(default_factory=list)

    def value(self, name: str) -> str:
        return self.environment[name].value if name in self.environment else ""

    def inside(self, target: str) -> str | None:
        """Returns the name in the project of a path in the container; None if it lies outside."""
        homes = (root for root in (self.home, PROJECT, ASTRONOMER, APP) if f"{target}/".startswith(f"{root}/"))
        return next((target[len(home) + 1 :] for home in homes), None)

    def dags(self) -> Path | None:
        """Returns the local directory that becomes Airflow's dags/; None if the project mounts or copies none."""
        folder = self.value("AIRFLOW__CORE__DAGS_FOLDER").rstrip("/") or f"{self.home}/dags"
        for target, source in sorted((self.copies | self.mounts).items(), reverse=True):
            if f"{folder}/".startswith(f"{target}/") and (found := source / folder[len(target) + 1 :]).is_dir():
                return found
        return None


def setup_of(dags: Path) -> Setup:
    """Returns the setup of a directory of DAGs, from the files beside it and from those above it that name it."""
    top, root = repository_of(dags), dags.parent if dags.name == "dags" else dags
    setup = Setup(root)
    for directory in takewhile(lambda path: not is_shared(path), (dags, *dags.parents[:3])):
        found = read(directory)
        if found.dags() == dags or (found.files and directory == dags.parent == root):
            setup = found
            if any(file.name != "airflow.cfg" for file in found.files):  # else a Compose file above may mount it
                break
        setup.warnings += found.warnings if directory == root else []
        if directory == top:
            break
    if setup.base != root and not is_shared(root):
        _config(setup, root / "airflow.cfg")
    for directory in (place for place in dict.fromkeys((setup.base, root, dags)) if not is_shared(place)):
        _environment_file(setup, directory / ".env")  # code often loads it itself
        setup.packages += re.sub(r"#.*", "", text_of(directory / "packages.txt")).split()
    setup.warnings = list(dict.fromkeys(setup.warnings))
    return setup


def read(directory: Path) -> Setup:
    """Reads the setup that one directory's Compose file, Dockerfile, Astronomer files and airflow.cfg state."""
    setup = Setup(directory)
    places = [directory, directory / "docker"]
    candidates = [path for place in places for path in sorted(place.glob("*.y*ml"), key=lambda x: (len(x.name), x))]
    composed = [path for path in candidates if _COMPOSE.fullmatch(path.name) and "override" not in path.name]
    if not any(_compose(setup, path) for path in composed):
        for path in (place / name for place in places for name in ("Dockerfile", "dockerfile", "Dockerfile.airflow")):
            if _dockerfile(setup, path, directory):
                break
    _astronomer(setup, directory)
    for path in (directory / "airflow.cfg", directory / "config/airflow.cfg"):
        _config(setup, path)
    setup.home = setup.value("AIRFLOW_HOME").rstrip("/") if setup.value("AIRFLOW_HOME")[:1] == "/" else setup.home
    return setup


def _yaml(setup: Setup, path: Path) -> dict[str, object]:
    """Reads a YAML file as a mapping; for an invalid one, adds a warning and returns an empty one."""

    class Loader(yaml.SafeLoader):
        pass

    Loader.add_multi_constructor("!", lambda *_: None)
    try:
        return _mapping(yaml.load(text_of(path), Loader))  # noqa: S506
    except yaml.YAMLError, RecursionError, ValueError:
        setup.warnings.append(f"{path.name} is not valid YAML, so nothing is taken from it")
        return {}


def _mapping(value: object) -> dict[str, object]:
    return {str(key): item for key, item in value.items()} if isinstance(value, dict) else {}


def _list(value: object) -> list[object]:
    """Returns a list as it is, another truthy value in a list, and [] otherwise."""
    return value if isinstance(value, list) else [value] if value else []


def _scalar(value: object) -> str:
    """Returns a YAML scalar as text; empty for None, a list or a mapping."""
    return (
        ""
        if value is None or isinstance(value, list | dict)
        else json.dumps(value)
        if value is True or value is False
        else str(value)
    )


def _dotenv(setup: Setup, path: Path) -> dict[str, str]:
    """Reads the variables of a .env file; for an invalid one, adds a warning and returns none."""
    try:
        return {name: value for name, (value, _) in parse_dotenv(text_of(path).encode(), lambda _: None).items()}
    except DotenvError as error:
        setup.warnings.append(f"{path.name}:{error.line}: {error.message}, so nothing is taken from it")
        return {}


def _environment_file(setup: Setup, path: Path) -> None:
    """Adds a .env file's variables to the setup as private ones, unless they are set already."""
    for name, value in _dotenv(setup, path).items():
        setup.environment.setdefault(name, Stated(value, path, is_private=True))


def _expanded(text: str, known: Mapping[str, str]) -> str:
    """Interpolates variables as Compose does; returns "" if that fails."""
    try:
        return interpolate(text, known.get)
    except InterpolationError:
        return ""


def _rank(name: str, service: Mapping[str, object]) -> int:
    """Ranks a Compose service by how likely it is to run tasks; 0 means that it is not Airflow."""
    stated = service.get("environment")
    names = [_scalar(entry) for entry in (stated if isinstance(stated, dict | list) else ())]
    command = " ".join(map(_scalar, _list(service.get("command"))))
    said = " ".join((_scalar(service.get("image")), *map(_scalar, _list(service.get("volumes")))))
    is_airflow = re.search(r"^\S*airflow|:/(opt|usr/local)/airflow", said) or re.search(r"\bairflow ", command)
    if not is_airflow and not any(variable.startswith("AIRFLOW__") for variable in names):
        return 0
    words = ("worker", "scheduler", "standalone", "webserver")
    return 1 if "init" in name else next((9 - at for at, word in enumerate(words) if word in f"{name} {command}"), 2)


def _compose(setup: Setup, path: Path) -> bool:
    """Adds to the setup what a Compose file states, and returns whether it has an Airflow service."""
    services = {name: _mapping(service) for name, service in _mapping(_yaml(setup, path).get("services")).items()}
    ranks = {name: _rank(name, service) for name, service in services.items()}
    if not any(ranks.values()):
        return False
    name, known = max(ranks, key=ranks.__getitem__), _dotenv(setup, path.with_name(".env"))
    setup.files.append(path)
    setup.service = name
    setup.services = [key for key, rank in ranks.items() if not rank]
    setup.foreign = {source for key in setup.services for _, source in _volumes(services[key], path, known) if source}
    if build := services[name].get("build"):
        context = _path(path.parent, _scalar(_mapping(build).get("context", "." if _mapping(build) else build)))
        _dockerfile(setup, context / (_scalar(_mapping(build).get("dockerfile")) or "Dockerfile"), context, sure=True)
    _service(setup, services[name], path, known)
    for other in (path.with_name(f"{path.stem}.override{suffix}") for suffix in (".yml", ".yaml")):
        _service(setup, _mapping(_mapping(_yaml(setup, other).get("services")).get(name)), other, known)
    return True


def _path(directory: Path, name: str) -> Path:
    return Path(os.path.normpath(directory / os.path.expanduser(name.replace("\0", ""))))


def _volumes(service: Mapping[str, object], path: Path, known: Mapping[str, str]) -> Iterator[tuple[str, Path | None]]:
    """Yields the target and the local source of each of a service's volumes. A named volume has no source."""
    for volume in _list(service.get("volumes")):
        text = (
            f"{_scalar(volume.get('source'))}:{_scalar(volume.get('target'))}" if isinstance(volume, dict) else volume
        )
        source, _, rest = _expanded(_scalar(text), {"PWD": ".", "HOME": "~", **known}).partition(":")
        if (target := posixpath.normpath(rest.partition(":")[0])).startswith("/"):
            yield target, _path(path.parent, source) if source[:1] in (".", "/", "~") else None


def _service(setup: Setup, service: Mapping[str, object], path: Path, known: Mapping[str, str]) -> None:
    """Adds a Compose service's version, mounts, variables and pip packages to the setup."""
    if found := _IMAGE.search(_expanded(_scalar(service.get("image")), known)):
        setup.version = setup.version or found[1] or ""
        setup.python = setup.python or _python(found.string)
    for target, source in _volumes(service, path, known):
        if source:
            setup.mounts[target] = source
        else:
            setup.directories.append(target)
    stated = service.get("environment")
    pairs = _mapping(stated) or dict(_scalar(entry).partition("=")[::2] for entry in _list(stated))
    for name, raw in pairs.items():
        if (value := _expanded(_scalar(raw), known)) or (raw is not None and name not in known):
            setup.environment[name] = Stated(value, path, is_private=value != _expanded(_scalar(raw), {}))
    for entry in _list(service.get("env_file")):
        name = _expanded(_scalar(_mapping(entry).get("path", entry)), known)
        _environment_file(setup, _path(path.parent, name))
    _pip(setup, _words(setup.value("_PIP_ADDITIONAL_REQUIREMENTS")), path.parent)
    script = " ".join(_scalar(word) for key in ("entrypoint", "command") for word in _list(service.get(key)))
    for command in re.split(r"&&|;|\n", script):
        if found := re.search(r"\bpip3? install (.*)", command):
            _pip(setup, _words(found[1]), path.parent)


def _words(text: str) -> list[str]:
    """Splits the text as a shell does, or at whitespace if its quoting is invalid."""
    try:
        return shlex.split(text)
    except ValueError:
        return text.split()


def _pip(setup: Setup, words: list[str], directory: Path) -> None:
    """Adds the packages and requirement files among the arguments of `pip install` to the setup."""
    for before, word in zip(["", *words], words, strict=False):
        if before in ("-r", "--requirement"):
            sources = (setup.copies | setup.mounts).items()
            named = [path for target, path in sources if posixpath.basename(target) == posixpath.basename(word)]
            setup.requirement_files += [
                file for file in (*named, directory / posixpath.basename(word)) if file.is_file()
            ][:1]
        elif before not in _PIP_VALUES and re.fullmatch(r"[A-Za-z][\w.-]*(\[[\w,. -]*\])?( *[=<>~!][^/]*)?", word):
            is_own = re.match(r"(pip|setuptools|wheel|uv)\b(?!-)", word)
            setup.requirements += [] if is_own else [word.rstrip("=")]


def _dockerfile(setup: Setup, path: Path, context: Path, *, sure: bool = False) -> bool:
    """Adds to the setup what a Dockerfile's last stage states. Returns whether it is Airflow's, which `sure` takes for
    granted."""
    text = re.sub(r"\\[ \t]*\r?\n", " ", re.sub(r"(?m)^[ \t]*#.*\n", "", text_of(path)))
    lines = [(match[1].upper(), match[2].strip()) for match in re.finditer(r"(?m)^[ \t]*(\w+)[ \t]+(.*)", text)]
    stages = [at for at, (word, _) in enumerate(lines) if word == "FROM"]
    if not stages or not (sure or _ASTRONOMER.search(text) or re.search(r"(?i)FROM.*airflow|AIRFLOW_HOME", text)):
        return False
    setup.files.append(path)
    known, directory, skipped = {"AIRFLOW_HOME": PROJECT}, PROJECT, 0
    for at, (word, raw) in enumerate(lines):
        rest = _expanded(raw, known) or raw
        words = _words(rest.translate(_EXEC_FORM) if rest[:1] == "[" else rest)
        if word == "ARG":
            known |= dict(arg.split("=", 1) for arg in words if "=" in arg)
        elif at < stages[-1] or not words:
            continue
        elif word == "FROM" and _ASTRONOMER.search(rest):
            setup.home = directory = known["AIRFLOW_HOME"] = ASTRONOMER
            setup.copies[ASTRONOMER] = context
            setup.version, setup.python = _of_astronomer(rest), _python(rest)
        elif word == "FROM":
            setup.version = (found[1] or "") if (found := _IMAGE.search(rest)) else ""
            setup.python = _python(rest)
        elif word == "ENV":
            pairs = (
                dict(pair.partition("=")[::2] for pair in words) if "=" in words[0] else {words[0]: " ".join(words[1:])}
            )
            known |= pairs
            setup.environment |= {name: Stated(value, path) for name, value in pairs.items()}
        elif word == "WORKDIR":
            directory = posixpath.join(directory, words[0])
        elif word in ("COPY", "ADD") and "--from" not in rest:
            _copy(setup, [arg for arg in words if not arg.startswith("--")], context, directory)
        elif word == "RUN":
            skipped += sum(
                not _run(setup, command.strip(), context, directory) for command in re.split(r"&&|;|\|\|", rest)
            )
    if skipped:
        remedy = "if tasks need them, set CLOUDLESS_AIRFLOW_BASE to an image that has their result"
        setup.warnings.append(f"{path.name}: commands other than `pip install` and `mkdir` are not run; {remedy}")
    return True


def _python(image: str) -> int:
    """Returns the minor version of Python that an image's name states; 0 if it states none."""
    return int(found[1]) if (found := _PYTHON.search(image)) else 0


def _of_astronomer(image: str) -> str:
    """Returns the version of Airflow in an Astronomer image. Before 3.0-1 those had their own numbers, from 4 for
    Airflow 2.2 to 13 for 2.11."""
    if found := re.search(r":(\d+)\.\d+\.\d+", image):
        return f"2.{int(found[1]) - 2}" if 4 <= int(found[1]) <= 13 else "2"
    return found[1] if (found := re.search(r":(3\.\d+)-", image)) else "3"


def _copy(setup: Setup, words: list[str], context: Path, directory: str) -> None:
    """Records the sources and targets of a COPY or ADD instruction in the setup."""
    for name in (word.strip("/") for word in words[:-1] if "://" not in word):
        target = posixpath.normpath(posixpath.join(directory, words[-1]))
        is_pattern = "*" in name and "**" not in name
        for source in sorted(context.glob(name)) if is_pattern else [_path(context, name)]:
            into = words[-1].endswith(("/", ".")) or len(words) > 2 or is_pattern or setup.inside(target) == ""
            if os.path.exists(source):
                setup.copies[posixpath.join(target, source.name) if into and source.is_file() else target] = source


def _run(setup: Setup, command: str, context: Path, directory: str) -> bool:
    """Records the effect of one command of a RUN instruction, and returns whether that is kept, or is none."""
    words = _words(command)
    if found := re.search(r"(?<!\w)pip3? install (.*)", command):
        _pip(setup, _words(found[1]), context)
    elif re.match(r"(python[\d.]* -m )?(venv|virtualenv) ", command):
        setup.virtual_environments.append(posixpath.normpath(posixpath.join(directory, words[-1])))
    elif "install" in words and {"apt", "apt-get"} & set(words):
        setup.packages += [word for word in words[words.index("install") + 1 :] if word[:1].isalnum()]
    elif words[:1] == ["mkdir"]:
        named = (word for word in words[1:] if not word.startswith("-"))
        setup.directories += [posixpath.normpath(posixpath.join(directory, name)) for name in named]
    else:
        return not command or _HARMLESS.match(command) is not None
    return True


def _astronomer(setup: Setup, directory: Path) -> None:
    """Adds what an Astronomer project's files state to the setup: services, variables, connections and pools."""
    path = directory / "airflow_settings.yaml"
    if not path.is_file() and not (directory / ".astro/config.yaml").is_file() and setup.home != ASTRONOMER:
        return
    setup.files += [path if path.is_file() else directory / ".astro"]
    setup.home = ASTRONOMER
    setup.copies.setdefault(ASTRONOMER, directory)
    override = directory / "docker-compose.override.yml"
    services = _mapping(_yaml(setup, override).get("services"))
    _service(setup, _mapping(services.get("scheduler")), override, _dotenv(setup, directory / ".env"))
    setup.services += [name for name, service in services.items() if "image" in _mapping(service)]
    stated = _mapping(_yaml(setup, path).get("airflow"))
    for variable in map(_mapping, _list(stated.get("variables"))):
        if name := _scalar(variable.get("variable_name")):
            setup.variables[name] = Stated(_scalar(variable.get("variable_value")), path, is_private=True)
    for connection in map(_mapping, _list(stated.get("connections"))):
        if name := _scalar(connection.get("conn_id")):
            setup.connections[name] = Stated(_connection(connection), path, is_private=True)
    for pool in map(_mapping, _list(stated.get("pools"))):
        if name := _scalar(pool.get("pool_name")):
            setup.pools[name] = _scalar(pool.get("pool_slot"))


def _connection(stated: Mapping[str, object]) -> str:
    """Returns a connection of airflow_settings.yaml as its URI, or else as JSON."""
    fields = {name: _scalar(stated.get(f"conn_{name}")) for name in ("host", "schema", "login", "password", "port")}
    extra = stated.get("conn_extra")
    fields["extra"] = (
        json.dumps({k: _scalar(v) for k, v in _mapping(extra).items()}) if _mapping(extra) else _scalar(extra)
    )
    given = {"conn_type": _scalar(stated.get("conn_type")), **{name: value for name, value in fields.items() if value}}
    return _scalar(stated.get("conn_uri")) or json.dumps(given)


def _config(setup: Setup, path: Path) -> None:
    """Adds the relevant settings of an airflow.cfg to the setup's environment, unless they are set already."""
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    with suppress(configparser.Error):
        parser.read_string(text_of(path))
    setup.files += [path] if parser.has_section("core") else []
    for section, name in ((section, name) for section, names in _OF_CONFIG.items() for name in names):
        if value := parser.get(section, name, fallback=""):
            setup.environment.setdefault(f"AIRFLOW__{section}__{name}".upper(), Stated(value, path))
