"""Converts `build` into a description of the build, which `apply` runs."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.container import ulimits
from cloudless.manifest.foreign.compose.files.merging import hosts_as_list
from cloudless.manifest.foreign.compose.origins import At, scope_of
from cloudless.manifest.foreign.compose.project import Project, dns_label
from cloudless.manifest.foreign.compose.storage import unfetched
from cloudless.manifest.foreign.compose.values import at_of, native, pairs, size, strings, switch
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.manifest.local_work import ImageBuild
from cloudless.yamlfile.loader import Mapping, Scalar

LOCAL_REGISTRY: Final = "cloudless.local"  # .local is never a public name
_REMOTE: Final = re.compile(r"[a-z-]+://|git@|github\.com/")


def built(source: Reader, service: str, container: Writer, project: Project) -> None:
    """Takes `build` from a service, and leaves its `image` and `pull_policy`."""
    at, node = source.place("build"), source.take("build")
    if node is None:
        return
    long_form = native({"context": node}, at) if isinstance(node, Scalar) else node
    build = Reader(source.translation, long_form, source.below("build"), fields.BUILD, at)
    image, policy = source.peek("image"), source.peek("pull_policy")
    if image and (project.workstation is None or policy == "always"):
        reason = "pull_policy is always" if policy == "always" else "nothing is built here"
        source.warn(
            "build", f"ignored: {reason}, so nodes pull the image", "make sure that the image is in its registry"
        )
        return
    may_pull = bool(image) and policy not in ("build", "never")
    image = image or f"{LOCAL_REGISTRY}/{dns_label(project.scoped(service))}:latest"
    container.text("image", image, at)
    container.text("imagePullPolicy", "IfNotPresent" if may_pull else "Never", at)
    context = _context(project, build.word("context") or ".", build.place("context"))
    dockerfile = build.word("dockerfile")
    if dockerfile and project.workstation is not None and not _REMOTE.match(context):
        dockerfile = str(project.workstation.resolve(dockerfile, project.workstation.resolve(context)))
    arguments = {
        name: stated
        for name, value, place in pairs(build, "args")
        if (stated := scope_of(place).variables.get(name) if value is None else value) is not None
    }
    project.builds.append(
        ImageBuild(
            at=f"{scope_of(at).file}:{at[0]}",
            service=service,
            image=image,
            context=context,
            dockerfile=dockerfile,
            dockerfile_inline=build.word("dockerfile_inline"),
            args=arguments,
            options=tuple(_options(build, source, project)),
            tags=tuple(strings(build, "tags")),
            may_pull=may_pull,
        )
    )
    build.close()


def _located(project: Project, name: str, at: At) -> str:
    """Returns a remote URL as it is, and a local name as its resolved path, or "" if it has none."""
    return name if _REMOTE.match(name) else str(project.path(name, at) or "")


def _context(project: Project, name: str, at: At) -> str:
    """Resolves a build context, and warns of files in it that were not fetched."""
    if (found := _located(project, name, at)) and not _REMOTE.match(name):
        unfetched.check(project, Path(found), at, is_needed=False)
    return found


def _options(build: Reader, service: Reader, project: Project) -> Iterator[str]:
    """Yields the builder's command-line options for a `build` section."""
    for key in ("target", "network"):
        if text := build.word(key):
            yield f"--{key}={text}"
    for key in ("no_cache", "pull"):
        if switch(build, key):
            yield f"--{key.replace('_', '-')}"
    if shm_bytes := size(build, "shm_size"):
        yield f"--shm-size={shm_bytes}"
    platforms = [service.peek("platform")] if service.peek("platform") else []
    listed = list(strings(build, "platforms"))
    if len(platforms or listed) > 1:
        build.warn(
            "platforms", "only one platform is built, that of the nodes", "set the service's platform to choose one"
        )
    elif platforms or listed:
        yield f"--platform={(platforms or listed)[0]}"
    yield from (f"--label={name}={value or ''}" for name, value, _ in pairs(build, "labels"))
    yield from (f"--ulimit={name}={soft}:{hard}" for name, soft, hard, _ in ulimits(build))
    for node in hosts_as_list(build.take("extra_hosts")):
        yield f"--add-host={build.text_of(node, 'extra_hosts').replace('=', ':', 1)}"
    for name, value, at in pairs(build, "ssh"):
        yield f"--ssh={name}={_located(project, value, at)}" if value else f"--ssh={name}"
    for name, value, at in pairs(build, "additional_contexts"):
        if (value or "").startswith("service:"):
            what = "the image of another service cannot be a build context"
            build.translation.report(at, "", what, "give that service an image, and write docker-image://NAME")
        else:
            yield f"--build-context={name}={_context(project, value or '', at)}"
    yield from _secrets(build, project)


def _secrets(build: Reader, project: Project) -> Iterator[str]:
    """Yields the `--secret` options of a build."""
    for index, node in enumerate(build.nodes("secrets")):
        grant = build.item(
            "secrets", index, node if isinstance(node, Mapping) else native({"source": node}, at_of(node))
        )
        name = grant.word("source")
        identifier = grant.word("target") or name
        grant.close()
        definition = project.definition("secrets", name, fields.SECRET, grant.at)
        if definition is None:
            continue
        if file := definition.word("file"):
            yield f"--secret=id={identifier},src={project.path(file, definition.place('file'))}"
        elif variable := definition.word("environment"):
            yield f"--secret=id={identifier},env={variable}"
        else:
            grant.refuse("source", "a build can use only secrets from a file or a variable", "give it one of them")
