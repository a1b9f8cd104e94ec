"""Defines a cluster in the fabric: a secret with its key, and a batch whose command is a worker."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable
from pathlib import Path

from cloudless.api import rpc
from cloudless.api.v1 import secret_pb2
from cloudless.batch import definition, submission
from cloudless.batch.files import paths, trees
from cloudless.batch.model import MapOptions
from cloudless.batch.remote import Remote
from cloudless.batch.software import packages, targets
from cloudless.batch.transfer.supply import Supply
from cloudless.client import Client
from cloudless.core.replacing import replace
from cloudless.dask import worker
from cloudless.dask.project import Project
from cloudless.errors import FailedPrecondition


def platforms_of(client: Client, options: MapOptions) -> list[targets.Target]:
    """Returns the platforms of the selected nodes. Raises FailedPrecondition (NoNodes) if there are none."""
    selector = ",".join(map("=".join, options.node_selector.items()))
    nodes = client.nodes.list(selector=selector)
    features = [{feature.name: feature.detail for feature in node.device.features} for node in nodes]
    if platforms := targets.targets_of(features, options):
        return platforms
    what = f"no node has the labels {selector}" if selector and not nodes else "no node can run Dask workers"
    raise FailedPrecondition(what, reason="NoNodes", remedy="join or label one: cloudlessctl get nodes")


def define(
    remote: Remote,
    supply: Supply,
    project: Project,
    wanted: packages.Requirements,
    options: MapOptions,
    *,
    certificate: str,
    key: str,
    note: Callable[[str], None],
) -> None:
    """Creates the cluster's secret and its batch of workers, and offers its files. Blocks while it installs the
    packages. Raises CloudlessError, and OSError for a local file."""
    name = remote.workflow
    request = secret_pb2.CreateSecretRequest(data={worker.CERTIFICATE: certificate.encode(), worker.KEY: key.encode()})
    request.metadata.name, request.metadata.namespace = name, remote.namespace
    remote.call(rpc.CreateSecret, request)
    # At most once, because a second attempt or a speculative copy would be a worker that the pool does not know.
    options = dataclasses.replace(options, secrets=(*options.secrets, name), at_most_once=True)
    command = ["python", "-P", "-m", worker.__name__, name, str(options.memory_bytes), "{}"]
    each = replace(definition.command_of(command, options), env=project.env, directory=f"/{paths.view_path('.')}")
    each = replace(each, home="" if options.image else f"/{paths.view_path(Path.home())}")
    for text in project.warnings:
        note(f"warning: {text}")
    digests = {path: trees.digest_of(path) for path in project.tree.files.values()}
    files = functools.partial(submission.shared_archive, project.tree, digests, supply)
    submission.Submitter(
        remote, each, files, wanted, options, bucket="", activity=lambda _: None, note=note, supply=supply
    ).define()
    supply.announce()
