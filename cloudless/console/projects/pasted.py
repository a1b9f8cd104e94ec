"""Parses the files that a user pasted, dropped or edited, and reports what the console cannot apply."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec

from cloudless.console.exchange import Form
from cloudless.console.projects import app_source
from cloudless.console.projects.app_source import SHELL, Revision
from cloudless.console.projects.project_files import ProjectFiles
from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE, COMPOSE_CONTENT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.projects import as_apps
from cloudless.deploy.without_builder import deployed_specs, with_deployed_images
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, dotenv
from cloudless.manifest.local_work import Holds
from cloudless.wording import listed
from cloudless.yamlfile.problem import FileProblem

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2

USE_THE_CLI: Final = "apply it with `cloudlessctl apply -f`"
USE_COMPOSE: Final = "run `cloudlessctl compose up -d` in the project's directory"
_FROM_FILES: Final = ("seed-", "directory-", "file-", BIND_FILE)  # the prefixes of volumes that `binds` makes of files
_Path = Annotated[str, msgspec.Meta(min_length=1, max_length=1000, pattern=r"\A[^\x00]*\Z")]
_FILES: Final = msgspec.Meta(max_length=2000)


class Pasted(Form, frozen=True):
    # Each replaces that of the revision, and None removes it.
    files: Annotated[dict[_Path, Annotated[bytes, msgspec.Meta(max_length=2**20)] | None], _FILES] = {}
    omitted: Annotated[list[_Path], _FILES] = []  # files of a dropped directory that were too large or too many
    namespace: str = ""
    name: Annotated[str, msgspec.Meta(max_length=253)] = ""  # of the app. Manifests without one become no app.
    revision: int = 0  # that is edited; 0: the app is new
    erase: bool = False  # protected data
    widen: bool = False  # an audience, as a side effect
    # The released form of the request: one file, with its project's name and variables.
    text: str = ""
    project: str = ""
    variables: dict[str, str] = {}

    def with_text_as_file(self) -> Pasted:
        """Returns a copy in which the pasted text is `compose.yaml` and the variables are an env file."""
        if not self.text:
            return self
        files = {"compose.yaml": self.text.encode(errors="replace"), SHELL: dotenv(self.variables)}
        return msgspec.structs.replace(self, files=files | self.files, name=self.name or self.project)


@dataclass(slots=True)
class Reading:
    local: ProjectFiles
    sources: list[Source] = field(default_factory=list)
    parsed: Parsed = field(default_factory=lambda: Parsed.from_documents((), ()))
    problems: list[FileProblem] = field(default_factory=list)
    warnings: list[FileProblem] = field(default_factory=list)


def problem(line: int, message: str, remedy: str = "", file: str = "") -> FileProblem:
    return FileProblem(file, line, 0, "", message, remedy)


def _at(place: str, message: str, remedy: str = "") -> FileProblem:
    """Builds a problem at `place`, which has the form FILE:LINE."""
    file, _, line = place.rpartition(":")
    return problem(int(line), message, remedy, file)


def _asking(local: ProjectFiles, deployed: Fabric | None) -> ProjectFiles:
    """Returns the project's files with the lookups of deployed state that the parser needs. The console cannot import
    data, so the manifests carry a small directory even if it looks like data."""
    if deployed is None:
        return replace(local, app_names=lambda _: {}, volume_content=lambda _: Holds.UNRECORDED)
    names = partial(deployed.app_names, adopting=True)
    content = deployed.volume_content(Holds.UNRECORDED)
    return replace(local, app_names=names, volume_content=content, deployed=deployed.deployed())


def read(pasted: Pasted, namespace: str, deployed: Fabric | None = None, base: Revision | None = None) -> Reading:
    """Parses the pasted files over the revision `base`, and returns them with their problems and warnings. Blocks on
    `deployed`. Raises CloudlessError."""
    base = base or Revision()
    try:
        reading = Reading(app_source.opened(base, pasted.files, pasted.omitted, pasted.name))
    except DotenvError as error:
        return Reading(app_source.opened(base, {}), problems=[problem(error.line, error.message, error.remedy, SHELL)])
    try:
        reading.sources = app_source.sources_of(base, reading.local)
    except OSError as error:
        return replace(reading, problems=[problem(0, f"a file of the project cannot be read: {error.strerror}")])
    reading.parsed = parse(reading.sources, namespace=namespace, workstation=_asking(reading.local, deployed))
    reading.problems += reading.parsed.problems
    reading.warnings += reading.parsed.warnings
    if not reading.problems:
        reading.problems += _obstacles(reading.parsed, pasted, base)
    if not reading.problems:
        stored = {} if deployed is None else deployed_specs(deployed, reading.parsed)
        _keep_images(reading, stored)
        _check_uploads(reading, pasted, base)
        _compare(reading, stored, is_edit=bool(pasted.revision))
        parsed = as_apps(reading.parsed, reading.sources, reading.local)
        # The revision would record relative names as if they were in the server's working directory.
        models = (
            replace(model, sources=tuple(str(reading.local.resolve(n)) for n in model.sources))
            for model in parsed.projects
        )
        reading.parsed = replace(parsed, projects=tuple(models))
    return reading


def _obstacles(parsed: Parsed, pasted: Pasted, base: Revision) -> Iterator[FileProblem]:
    """Yields the problems that keep the console from applying the parsed files."""
    for node in parsed.nodes:
        yield problem(node.line, "the console does not apply Node manifests", USE_THE_CLI, node.file)
    if not parsed.nodes and not parsed.manifests and not parsed.others:
        yield problem(0, "there is no manifest to apply")
    if pasted.revision and bool(parsed.projects) != (base.source.type == "compose"):
        yield problem(0, "an app cannot change between a Compose project and manifests", "create a new app")
    if parsed.projects[1:]:
        yield problem(0, "these files are separate projects, with different names", "give the files of one project")
    for model in parsed.projects:
        # Unnamed projects would share their volumes. The released form allows those that have none.
        may_be_unnamed = base.is_local or (pasted.text and all(doc.kind.name != "Volume" for doc in parsed.documents))
        if not model.is_named and not may_be_unnamed:
            yield problem(0, "the app needs a name", "enter one, or add `name:` at the top of the file")
        elif pasted.revision and dns_label(model.name) != pasted.name:
            yield problem(0, f"the name {model.name!r} would make this another app, without the data", "restore it")


def _keep_images(reading: Reading, stored: dict[tuple[str, str], spec_pb2.WorkloadSpec]) -> None:
    """Gives services with a build their deployed images, and adds a warning or a problem for each build."""
    reading.parsed, kept = with_deployed_images(reading.parsed, stored)
    for build in reading.parsed.builds:
        note = partial(_at, build.at)
        if build.image in kept:
            reading.warnings.append(note(f"the console builds nothing, so {build.service} keeps its image"))
        elif build.may_pull:
            reading.warnings.append(note(f"the console builds nothing, so nodes pull {build.image}"))
        else:
            remedy = f"deploy it from a git repository, or {USE_COMPOSE}"
            reading.problems.append(note(f"the console cannot build the image of {build.service}", remedy))


def _check_uploads(reading: Reading, pasted: Pasted, base: Revision) -> None:
    """Reports directories that the manifests cannot carry, which only the CLI can copy into a volume."""
    given = [reading.local.resolve(name) for name in (*pasted.files, *pasted.omitted)]
    for upload in reading.parsed.uploads:
        if upload.is_small or not any(path.is_relative_to(upload.directory) for path in given):
            continue
        shown, before = reading.local.shown(upload.directory), base.resources.get(("volume", upload.volume))
        if before is not None and before.metadata.annotations.get(COMPOSE_CONTENT) == Holds.DATA:
            reading.warnings.append(
                _at(upload.at, f"{shown} is not copied: volume/{upload.volume} already has its data")
            )
        else:
            what = f"the console cannot copy {shown} into a volume: it is data, or has more than 256 files or 700 KiB"
            reading.problems.append(_at(upload.at, what, f"{USE_COMPOSE}, with --import-data"))


def _compare(reading: Reading, stored: dict[tuple[str, str], Any], *, is_edit: bool) -> None:
    """Reports what a service would lack because the user's files are not here."""
    for mine in (manifest for manifest in reading.parsed.manifests if COMPOSE_SERVICE in manifest.metadata.labels):
        before, name = stored.get(mine.key), f"workload/{mine.key[1]}"
        had = {volume.name: volume for volume in (before.volumes if before else ())}
        now = {volume.name: volume for volume in mine.spec.volumes}
        lacking = {
            BIND_DIRECTORY + gone.removeprefix(prefix)
            for gone in had.keys() - now.keys()
            for prefix in _FROM_FILES
            if gone.startswith(prefix) and f"seed-{gone.removeprefix(prefix)}" not in now
        }
        lacking |= {
            key
            for key, volume in now.items()
            if volume.ephemeral and key.startswith("directory-") and not (key in had and had[key].HasField("ephemeral"))
        }
        for mount in (entry for container in mine.spec.containers for entry in container.volume_mounts):
            if mount.name in lacking:
                what = f"{mount.mount_path} of {name} needs files from your machine"
                reading.problems.append(problem(mine.line, what, "drop the project's directory", mine.file))
        names = {variable.name for container in mine.spec.containers for variable in container.env}
        lost = sorted(
            {variable.name for container in (before.containers if before else ()) for variable in container.env} - names
        )
        if lost and not is_edit:
            remedy = "if they came from .env, add that file"
            reading.warnings.append(problem(mine.line, f"{name} loses the variables {listed(lost)}", remedy, mine.file))
