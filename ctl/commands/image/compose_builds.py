"""Builds the images of a Compose file's `build:` sections, sends them to the nodes and points the workloads at them.

A built image is named by its digest under `BUILT_REGISTRY`. A new build therefore starts a rollout, `rollout undo`
returns to the earlier build, and a node that was offline fetches the image from another node.
"""

import re
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather
from cloudless.ctl.commands.image import builder as builders
from cloudless.ctl.commands.image import source as image_source
from cloudless.ctl.commands.image.build_target import OPTION, Target, own_architecture, target_of
from cloudless.ctl.commands.image.transfer import NODES_AT_ONCE, lister, ready_nodes, send
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.manifest.built_images import PinnedImage, deployed_images, using

if TYPE_CHECKING:
    from cloudless.manifest import Manifest, Parsed
    from cloudless.manifest.local_work import ImageBuild


def build(app: App, parsed: Parsed) -> Parsed:
    """Builds the images and returns `parsed` pointing at them. Raises CloudlessError before anything is applied."""
    try:
        builder = builders.find(app.environment)
    except FailedPrecondition as error:
        if not all(item.may_pull for item in parsed.builds):
            raise
        app.note(f"warning: {error.message}; nodes will pull the images that `image:` names")
        return parsed
    targets = [target_of(app, item, parsed.manifests) for item in parsed.builds]  # fails before the first build
    pinned: dict[str, PinnedImage] = {}
    for item, target in zip(parsed.builds, targets, strict=True):
        if item.image not in pinned:
            app.note(f"building {item.image} with {builder.name}, for {target.platform}")
            if target.left_out:
                app.note(
                    f"warning: {item.service} will not run on {', '.join(target.left_out)}: an image is built for one "
                    "platform. Push one for all platforms to a registry (`docker buildx build --platform A,B --push`), "
                    "and replace `build:` with `image:`"
                )
            with tempfile.TemporaryDirectory(prefix="cloudless-build-") as work:
                image = _build_for(builder, item, target, Path(work))
                pinned[item.image] = _distribute(app, builder, item, image, Path(work) / "image.tar")
    return replace(parsed, manifests=tuple(using(manifest, pinned) for manifest in parsed.manifests))


def _build_for(builder: builders.Builder, build: ImageBuild, target: Target, work: Path) -> builders.BuiltImage:
    """Builds the image for the target's platform, and raises if the result has another architecture."""
    is_stated, is_own = (
        any(option.startswith(OPTION) for option in build.options),
        target.architecture == own_architecture(),
    )
    # With the option, some builders ask the registry for a base image that they have. A remote builder, or one with
    # DOCKER_DEFAULT_PLATFORM, needs it even for this machine's platform.
    if is_own and target.architecture != "arm" and not is_stated:
        if (image := builder.build(build, work)).architecture == target.architecture:
            return image
        is_own = False
    try:
        image = builder.build(
            build if is_stated else replace(build, options=(*build.options, OPTION + target.platform)), work
        )
    except FailedPrecondition as error:
        if is_own:
            raise
        raise FailedPrecondition(
            f"{error.message} for {target.platform}, the platform of its nodes",
            reason=error.reason,
            remedy="see its output above. `exec format error` means that the builder needs an emulator: install "
            "qemu-user-static, or build on a node with `cloudlessctl app follow`; nothing was applied",
        ) from None
    if image.architecture != target.architecture:
        raise FailedPrecondition(
            f"{build.at}: the image of {build.service} is for {image.architecture}, not for {target.platform}",
            reason="BuildFailed",
            remedy="use a base image that has this platform, and no --platform in the last FROM; nothing was applied",
        )
    return image


def without_building(app: App, parsed: Parsed) -> Parsed:
    """Returns `parsed` with the images of the last `apply` that built them, for commands that build nothing."""
    names = {item.image for item in parsed.builds}
    app.note(f"note: not building {', '.join(sorted(names))}; changes to their sources are not considered")
    return replace(parsed, manifests=tuple(using(item, _deployed(app, item, names)) for item in parsed.manifests))


def _deployed(app: App, manifest: Manifest, names: set[str]) -> dict[str, PinnedImage]:
    """Returns the pinned images that the deployed workload uses for these built image names."""
    assert WORKLOAD.stub is not None
    if names.isdisjoint(container.image for container in manifest.spec.containers):
        return {}
    try:
        return deployed_images(manifest, WORKLOAD.stub.get(app, *manifest.key).spec, names)
    except NotFound:
        return {}


def _distribute(
    app: App, builder: builders.Builder, build: ImageBuild, image: builders.BuiltImage, archive: Path
) -> PinnedImage:
    """Sends the image to the ready nodes of its architecture that lack it, and returns its pinned reference."""
    nodes = ready_nodes(app, architecture=image.architecture)
    repository = _repository(build.image)
    tagged = f"{repository}:{image.id[:16]}"
    digests = already_there(app, nodes, tagged)
    missing = [node for node in nodes if node not in digests]
    if missing:
        builder.save(image, tagged, archive)
        with image_source.opened(str(archive)) as source:
            outcomes = send(app, source, missing)
        for node, outcome in zip(missing, outcomes, strict=True):
            if not isinstance(outcome, CloudlessError):
                digests[node] = outcome[0].digest
            elif digests or any(not isinstance(other, CloudlessError) for other in outcomes):
                app.note(f"warning: node/{node} did not import {build.image}: {outcome.message}")
            else:
                raise outcome
    app.note(f"{build.image} is on {len(digests)} of {len(nodes)} ready {image.architecture} nodes")
    return PinnedImage(f"{repository}@{next(iter(digests.values()))}", image.architecture)


def already_there(app: App, nodes: list[str], reference: str) -> dict[str, str]:
    """Returns the image's digest on each node that has it."""
    answers = gather([lister(app, node) for node in nodes], threads=NODES_AT_ONCE)
    return {
        node: image.digest
        for node, images in zip(nodes, answers, strict=True)
        if not isinstance(images, CloudlessError)
        for image in images
        if image.reference == reference
    }


def _repository(image: str) -> str:
    """Returns the repository below `BUILT_REGISTRY` under which a built image is stored."""
    name = re.sub(r"(:[^/]*)?(@.*)?$", "", image)
    return f"{BUILT_REGISTRY}/{re.sub(r'[^a-z0-9]+', '-', name.lower()).strip('-')}"
