"""Defines a cluster in the fabric: a secret with its key, and a batch whose command is a worker."""

from __future__ import annotations

import dataclasses
import functools
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import secret_pb2
from cloudless.batch import definition, own_nodes, submission, world
from cloudless.batch.core import facts
from cloudless.batch.core.batch_files import VIEW_ROOT
from cloudless.batch.files import named, paths, view
from cloudless.batch.files.answers import Answers
from cloudless.batch.model import MapOptions, Observer
from cloudless.batch.remote import Remote
from cloudless.batch.software import packages, targets
from cloudless.batch.transfer.supply import Supply
from cloudless.client import Client
from cloudless.core.nodes.own_machines import OWN_LABEL, OWN_SELECTOR
from cloudless.core.replacing import replace
from cloudless.dask import worker
from cloudless.dask.project import Project
from cloudless.errors import FailedPrecondition

# The part of Cloudless that a worker runs. It goes along, so it always fits the caller's.
_WORKER_DIRECTORY: Final = f"{facts.ADDED}/dask"
_WORKER_MODULES: Final = (
    "__init__",
    "host/__init__",
    "host/inotify",
    *(f"dask/{name}" for name in ("__init__", "worker", "worker_files", "pieces", "links", "comms", "caches")),
)
_CLOUDLESS: Final = Path(__file__).parents[1]


def with_trusted_nodes(options: MapOptions, *, lent_nodes: bool) -> MapOptions:
    """Keeps the workers to the user's own machines, unless the caller has chosen others by a label that no node can
    give itself."""
    if lent_nodes or any(key == OWN_LABEL or key.startswith("restricted/") for key in options.node_selector):
        return options
    return dataclasses.replace(options, node_selector={**options.node_selector, **OWN_SELECTOR})


def has_own_nodes(remote: Remote, options: MapOptions) -> bool:
    """Raises FailedPrecondition (NoNodes) if the workers need one of the user's own machines, and there is none."""
    others = {key: value for key, value in options.node_selector.items() if key != OWN_LABEL}
    if not (own := own_nodes.settle(remote, Observer(), others)) and is_own_only(options):
        what = "no node that could run workers is one of your own machines, and a worker can run code on this one"
        remedy = "mark yours with `cloudlessctl node own NAME`, or trust all nodes with lent_nodes=True"
        raise FailedPrecondition(what, reason="NoNodes", remedy=remedy)
    return bool(own)


def is_own_only(options: MapOptions) -> bool:
    return options.node_selector.items() >= OWN_SELECTOR.items()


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
    has_own: bool,
    note: Callable[[str], None],
) -> None:
    """Creates the cluster's secret and its batch of workers, and offers its files. Blocks while it installs the
    packages. Raises CloudlessError, and OSError for a local file."""
    name, is_visible = remote.workflow, view.Visibility(options.exclude)
    sent = named.command_of(["python"], list(options.env.values()), options.include, is_visible).named
    for file in project.files:
        sent.take(named.Word(str(file)), is_visible)
    files, access = view.opened([sent], is_visible, supply.catalogue)
    for module in _WORKER_MODULES:
        files.add(f"{_WORKER_DIRECTORY}/cloudless/{module}.py", str(_CLOUDLESS / f"{module}.py"))
    access.has_own, supply.answers = has_own, Answers(files, access, supply.add, world.withheld_names(options))
    request = secret_pb2.CreateSecretRequest(data={worker.CERTIFICATE: certificate.encode(), worker.KEY: key.encode()})
    request.metadata.name, request.metadata.namespace = name, remote.namespace
    remote.call(rpc.CreateSecret, request)
    # At most once, because a second attempt or a speculative copy would be a worker that the pool does not know.
    options = dataclasses.replace(options, secrets=(*options.secrets, name), at_most_once=True)
    command = ["python", "-P", "-m", worker.__name__, name, str(options.memory_bytes), "{}"]
    search = [VIEW_ROOT + path[1:] for path in (_WORKER_DIRECTORY, *map(paths.in_view, project.roots))]
    env = {**options.env, "PYTHONPATH": ":".join(filter(None, [*search, options.env.get("PYTHONPATH")]))}
    env[worker.DIRECTORY] = os.fsencode(files.layout.directory).hex()
    each = view.command_in(files.layout, replace(definition.command_of(command, options), env=env), has_image=False)
    first_facts = functools.partial(supply.answers.for_all, sent)
    submission.Submitter(
        remote, each, first_facts, wanted, options, bucket="", activity=lambda _: None, note=note, supply=supply
    ).define()
    supply.announce()
