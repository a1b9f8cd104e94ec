"""Fetches and renders one commit, and applies it with its images."""

import errno
import shutil
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.api.v1 import app_git_pb2
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.deploy.requests import app_request
from cloudless.errors import CloudlessError, Unavailable
from cloudless.git_follower import build_script
from cloudless.git_follower.api import Api
from cloudless.git_follower.checkout import write_tree
from cloudless.git_follower.remote import Remote
from cloudless.git_follower.render import commit_warnings, render, unset_variables
from cloudless.manifest.built_images import PinnedImage, using
from cloudless.manifest.compose_model import ComposeModel
from cloudless.manifest.local_work import ImageBuild
from cloudless.request_size import check_request_size


def prepare(
    api: Api, work: pb.GitWork, secrets: pb.GetGitSecretsResponse, commit: app_git_pb2.AppCommit, directory: Path
) -> tuple[pb.ApplyGitCommitRequest, dict[str, ImageBuild], dict[str, str]]:
    """Fetches and renders a commit. Returns the request that applies it, the builds that it still needs by the hash of
    their inputs, and the node selector of their services. The request names such an image by that hash as a tag.
    Completes `commit`, and leaves the checkout in `directory`.

    Raises Unavailable to be retried, and any other CloudlessError if the commit is at fault.
    """
    root = directory / "source" / work.app
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    repository, found = Remote(work.source, secrets.credentials, work.state.host_key).fetch(
        commit.id, directory / "git"
    )
    with repository:
        commit.subject = found.message.partition(b"\n")[0][:200].decode(errors="replace")
        commit.author = found.author.partition(b" <")[0][:200].decode(errors="replace")
        submodules = write_tree(repository, found.tree, root)
    shutil.rmtree(directory / "git")
    deployed = pb.GetGitDeploymentResponse()

    def app_names(model: ComposeModel) -> Mapping[str, str]:
        """Fetches the app's deployment into `deployed`, and returns the names of its adopted services."""
        services = {name: str(service.get("image", "")) for name, service in model.services.items()}
        deployed.CopyFrom(call(api, "GetGitDeployment", pb.GetGitDeploymentRequest(app=work.app, services=services)))
        return dict(deployed.adopted)

    parsed, source = render(work, root, secrets.env, app_names, submodules)
    request = pb.ApplyGitCommitRequest(app=work.app, epoch=work.state.epoch, commit=commit, await_images=True)
    request.warnings.extend(commit_warnings(parsed))
    request.unset_variables.extend(unset_variables(parsed))
    unbuilt, pinned = {}, {}
    for build in parsed.builds:
        key = build_script.input_hash(build, root, work.source.builder_image)
        if key not in deployed.images:
            unbuilt[key] = build
        tagged = f"{deployed.architecture} {BUILT_REGISTRY}/{work.namespace}/{work.app}:{key}"
        request.images[key] = deployed.images.get(key, tagged)
        architecture, reference = request.images[key].split()
        pinned[build.image] = PinnedImage(reference, architecture)
    names = {build.image for build in unbuilt.values()}
    users = (
        manifest.spec
        for manifest in parsed.manifests
        if names.intersection(container.image for container in manifest.spec.containers)
    )
    selector = {key: value for spec in users for key, value in spec.placement.node_selector.items()}
    parsed = replace(parsed, manifests=tuple(using(manifest, pinned) for manifest in parsed.manifests))
    whole, uploads = app_request(work.app, work.namespace, parsed.documents, source)
    request.content.CopyFrom(whole.content)
    request.uploads.extend(uploads)
    check_request_size(request)
    return request, unbuilt, selector


def call(api: Api, method: str, request: Any) -> Any:
    """Calls the API, and turns every error into Unavailable. The coordinators record a commit's faults, so their errors
    are never the commit's."""
    try:
        return api.call(method, request)
    except CloudlessError as error:
        raise Unavailable(str(error), reason=error.reason) from None


def deploy(api: Api, work: pb.GitWork, secrets: pb.GetGitSecretsResponse, directory: Path) -> None:
    """Applies the commit, or reports its failure or its need for a build. Raises Unavailable to be retried."""
    report = pb.ReportGitProgressRequest(app=work.app, epoch=work.state.epoch, commit={"id": work.state.commit.id})
    try:
        request, unbuilt, selector = prepare(api, work, secrets, report.commit, directory)
        if not unbuilt:
            call(api, "ApplyGitCommit", request)
            return
        report.needs_build = True
        report.build_for.update(selector)
    except Unavailable:
        raise
    except CloudlessError as error:
        report.failure = str(error).encode(errors="replace").decode()  # a file's name may be any bytes
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise Unavailable("the follower's node has no space for the commit") from None
        report.failure = f"cannot check out the commit: {error.strerror}"
    except MemoryError:
        report.failure = "the commit needs too much memory"
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    call(api, "ReportGitProgress", report)
