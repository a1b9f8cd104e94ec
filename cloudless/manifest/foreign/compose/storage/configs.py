"""Converts the `configs` and `secrets` of a Compose service into mounted config maps and secrets."""

from __future__ import annotations

import posixpath
import re
import stat
from dataclasses import replace
from typing import Any, Final

from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.origins import scope_of
from cloudless.manifest.foreign.compose.project import Project, digest, dns_label
from cloudless.manifest.foreign.compose.storage import unfetched, uploads
from cloudless.manifest.foreign.compose.storage.contents import content_of
from cloudless.manifest.foreign.compose.storage.mounts import Mount, Mounter, clean
from cloudless.manifest.foreign.compose.values import at_of, external_name, file_mode, native, octal
from cloudless.manifest.foreign.reading import Reader
from cloudless.yamlfile.loader import Mapping
from cloudless.yamlfile.problem import Joint

# A small file is part of the source that a revision records, from which the console renders the project again.
RECORDED_BYTES_MAX: Final = 32 * 2**10


def granted(mounter: Mounter, project: Project) -> None:
    """Takes `configs` and `secrets` from a service."""
    source = mounter.source
    for section, directory in (("configs", "/"), ("secrets", "/run/secrets")):
        mounts: dict[str, Mount] = {}
        for index, node in enumerate(source.nodes(section)):
            at = at_of(node)
            grant = source.item(section, index, node if isinstance(node, Mapping) else native({"source": node}, at))
            name, mode = grant.word("source"), file_mode(grant, "mode")
            target = clean(posixpath.join(directory, grant.word("target") or name))
            if {grant.word("uid"), grant.word("gid")} - {"", "0"} and mode and not mode & stat.S_IROTH:
                grant.warn(
                    "mode",
                    "the file belongs to root, so it is made readable by every user of the container",
                    "to keep it private, run the service as root",
                )
                mode |= (mode & 0o500) >> 3 | (mode & 0o500) >> 6
            grant.close()
            mounts[target] = Mount(section, name, target, at, read_only=True, mode=mode & 0o777)
        for mount in mounts.values():
            table = fields.SECRET if section == "secrets" else fields.CONFIG
            if (definition := project.definition(section, mount.source, table, mount.at)) is not None:
                _mount(mounter, mount, definition, project)
                definition.close()


def _mount(mounter: Mounter, mount: Mount, definition: Reader, project: Project) -> None:
    """Mounts a Compose config or secret, and uploads its files unless it is external."""
    is_secret = mount.kind == "secrets"
    external = external_name(definition, mount.source)
    definition.take("name")
    key = re.sub(r"[^-\w.]|^\.+", "_", external or mount.source, flags=re.ASCII)[:100]
    unique = f"{project.name} {mount.kind} {mount.source}"
    name = dns_label(external) if external else dns_label(project.scoped(mount.source), unique_by=unique)
    kind, command = ("secret", "secret create generic") if is_secret else ("configMap", "configmap create")
    files = None if external else _files(definition, project, key, is_secret=is_secret)
    volume: dict[str, Any]
    if files:
        files = [replace(file, mode=mount.mode or file.mode, is_secret=is_secret or file.is_secret) for file in files]
        if not uploads.fits(files):
            what = "it is too large: an upload holds 700 KiB in 256 files"
            definition.translation.report(definition.at, definition.path, what, "bind it under volumes instead")
            return
        volume, _ = uploads.packed(mounter, project, name, files, definition.at)
    else:
        volume = {kind: {"name": name, "items": [{"key": key, "path": key, "mode": octal(mount.mode)}]}}
    if external:
        what = f"the services that use it wait until {kind.lower()}/{name} exists with the key {key}"
        definition.warn("external", what, f"if it does not: cloudlessctl {command} {name} --from-file {key}=FILE")
    is_directory = bool(files) and [file.path for file in files or ()] != [key]
    own = mounter.volume(f"{mount.kind[:-1]}-{digest(f'{mount.source} {mount.mode}')}", volume, mount.at)
    mounter.mount(own, replace(mount, sub_path="" if is_directory else key))


def _files(definition: Reader, project: Project, key: str, *, is_secret: bool) -> list[uploads.File] | None:
    """Returns the files of a config or secret from its file, variable or content, or None if that is not available."""
    stated = [name for name in ("file", "environment", "content") if name in definition]
    if len(stated) != 1 or (is_secret and stated == ["content"]):
        choice = "file, environment and external" if is_secret else "file, environment, content and external"
        definition.translation.report(definition.at, definition.path, f"it needs exactly one of {choice}", "set one")
        for name in stated:
            definition.take(name)
        return None
    at, text = definition.place(stated[0]), definition.word(stated[0])
    waiting = "so the services that use it wait, unless an earlier deployment has stored it"
    if stated == ["content"]:
        return [uploads.File(key, text.encode(), 0o444, is_secret=False)]
    if stated == ["environment"]:
        if (value := scope_of(at).variables.get(text)) is None:
            definition.warn("environment", f"the variable {text[:80]} is not set, {waiting}", "set it and apply again")
            return None
        return [uploads.File(key, value.encode(errors="surrogateescape"), 0o444, is_secret=is_secret)]
    path = project.path(text, at)
    if path is None or project.workstation is None:
        return None
    try:
        status = project.workstation.status(path)
        content = content_of(project, path, status)
    except OSError as error:
        project.unreadable(path, error, at)
        return None
    unfetched.check(project, path, at, is_needed=True)
    if content.files is None:
        definition.refuse("file", f"{project.shown(path)} is too large", "bind it under volumes instead")
    elif status is None or not content.files:
        state = "does not exist" if status is None else "has no files"
        together = "{} are missing or empty, so the services that use them wait, unless they were stored earlier"
        joint = Joint(project.shown(path), together, "create them and apply again")
        definition.warn("file", f"{project.shown(path)} {state}, {waiting}", "create it and apply again", joint=joint)
    else:
        is_file = not stat.S_ISDIR(status.st_mode)
        if sum(len(file.data) for file in content.files) <= RECORDED_BYTES_MAX:
            project.files |= {path if is_file else path / file.path: file.data for file in content.files}
        return [
            replace(file, path=key if is_file else file.path, mode=file.mode & 0o555 | 0o444) for file in content.files
        ]
    return None
