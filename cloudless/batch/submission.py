"""Defines a batch in the fabric: its workflow, with the files, packages and programs that all items get."""

from __future__ import annotations

import copy
import functools
import secrets
import socket
from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING

from cloudless.api import rpc
from cloudless.api.v1 import secret_pb2, types_pb2
from cloudless.batch import definition, own_nodes, runs, world
from cloudless.batch.core import batch_names
from cloudless.batch.core.artifacts import SHARED_GROUP
from cloudless.batch.core.facts import FOR_ALL, MODULES, Facts
from cloudless.batch.files import layout
from cloudless.batch.model import MapOptions
from cloudless.batch.remote import Remote
from cloudless.batch.software import packages, variables, wishes
from cloudless.batch.software.calls import Call
from cloudless.batch.transfer.supply import Supply
from cloudless.core import batch_variables
from cloudless.core.nodes.own_machines import is_own
from cloudless.core.replacing import replace
from cloudless.core.secret import OPAQUE
from cloudless.core.spec import BatchCommand
from cloudless.errors import FailedPrecondition, InvalidArgument, PermissionDenied

if TYPE_CHECKING:
    from cloudless.batch.software.environments import Environments


class Submitter:
    """Defines a batch's workflow, and uploads what all items get. `files` returns the facts with which nodes
    begin. `activity` and `note` are as in `Observer`. `pythons` are the command's calls of Python."""

    def __init__(
        self,
        remote: Remote,
        each: BatchCommand,
        files: Callable[[], Facts],
        requirements: packages.Requirements | None,
        options: MapOptions,
        *,
        bucket: str,
        activity: Callable[[str], None],
        note: Callable[[str], None],
        supply: Supply,
        pythons: Sequence[Call] = (),
    ) -> None:
        self._remote, self._each, self._files = remote, each, files
        self._requirements, self._options = requirements, options
        self._bucket, self._activity = bucket, activity
        self._note = functools.cache(note)  # each new definition would repeat the notes
        self._supply, self._pythons = supply, pythons
        self._prepared: tuple[BatchCommand, bytes] | None = None
        self._granted: set[str] = set()
        self._uses_system = self._needs_own_nodes = False
        self._optional = None
        if requirements and (users := requirements.users) and users.python:
            from cloudless.batch.software.optional import OptionalPackages  # it is slow to import

            self._optional = OptionalPackages(users.python, users.lines, requirements.text)
        self.is_defined = False

    def prepare(self) -> tuple[BatchCommand, bytes]:
        """Adds what all items get to the supply, and sends nothing. Returns the command, and those facts."""
        if self._prepared is None:
            each = self._with_environments(self._each, self._requirements) if self._requirements else self._each
            for path, local in world.locale_files(self._options):
                self._supply.answers.project.add(path, local)
            self._prepared = each, self._files().encode()
        return self._prepared

    def add_programs(self, names: Collection[str]) -> bool:
        """Adds the packages of programs that items have lacked, for the next `define`. Returns False if one of them
        cannot be had, or has gone along already. The names come from nodes, so only a well-known program counts, or
        one that the user has."""
        found, before = list(map(wishes.wish_for, names)), self._requirements or packages.Requirements(None, None)
        new = {wish.package: wish._replace(is_certain=True) for wish in found if wish is not None}
        if not all(found) or set(new.values()).issubset(before.wishes) or packages.NODES_OWN in self._options.programs:
            return False
        wished = {wish.package: wish for wish in before.wishes} | new
        return self._tries(before._replace(wishes=tuple(sorted(wished.values())))) and new.keys() <= self._granted

    def add_modules(self, names: Collection[str]) -> bool:
        """Adds the user's packages that items have looked for, and returns False if that is not possible."""
        if self._optional and self._optional.has(names):  # for an item that was sent before
            return True
        before = copy.copy(optional := self._optional)
        if optional and self._requirements and optional.add(names) and self._tries(self._requirements):
            optional.remember()
            return True
        self._optional = before
        return False

    def add_system(self) -> bool:
        """Shows the user's system from the next `define` on, and returns False if no node can have it."""
        before = self._requirements or packages.Requirements(None, None)
        return self._uses_system or self._tries(before._replace(needs_system=True))

    def _tries(self, requirements: packages.Requirements) -> bool:
        before, self._requirements = self._requirements, requirements._replace(notes=())
        self.forget()
        try:
            self.prepare()
        except FailedPrecondition as error:
            self._note(f"note: {error.message}; {error.remedy}")
            self._requirements = before
            return False
        return self._uses_system or not requirements.needs_system

    def forget(self) -> None:
        """Makes the next items run under a new definition, with new facts."""
        self._prepared, self.is_defined = None, False

    def define(self) -> None:
        """Stores the workflow, uploads the shared files, and stores it again: artifacts belong to a workflow, and its
        spec names them."""
        remote = self._remote
        if remote.settings() is None:
            self._put(self._each)
        try:
            each, archive = self.prepare()
            self._put_variables()
        except (FailedPrecondition, InvalidArgument):
            runs.delete_workflow(remote, [SHARED_GROUP])
            raise
        told = lambda size: self._activity(f"sending the files for all items: {size / 1e6:.0f} MB")  # noqa: E731
        if not self._supply.on_demand:
            self._supply.store(self._supply.shared, told=told, may_exist=True)
        (span,) = remote.write(FOR_ALL + secrets.token_hex(8), [[archive]], told=told)
        self._put(replace(each, files=str(span)))
        self.is_defined = True

    def _with_environments(self, each: BatchCommand, requirements: packages.Requirements) -> BatchCommand:
        """Builds the batch's packages and programs, and returns the command with them and their variables."""
        from cloudless.batch.software import (  # most batches need neither, and they are slow to import
            environments,
            hosts,
            targets,
        )

        store = lambda content: str(self._supply.add(SHARED_GROUP, content))  # noqa: E731
        built = environments.Environments(self._options, store=store, note=self._note, pythons=self._pythons)
        nodes = own_nodes.selected(self._remote, self._options.node_selector)
        platforms = targets.targets_of(map(hosts.features_of, nodes), self._options)
        wanted = self._optional.applied_to(requirements) if self._optional else requirements
        built.build(wanted, platforms, hosts.among(nodes, self._options))
        self._needs_own_nodes = built.uses_system or self._may_lack_variables(built, nodes)
        self._granted, self._uses_system = built.granted, built.uses_system
        python = self._pythons[0].words[0] if self._pythons else ""
        of_system = world.of_installations(self._options, python=python if built.uses_own_python else None)
        project = self._supply.answers.project
        project.show_system(layout.own_system(of_system) if built.uses_system else None)
        project.layout.runs_python = bool(self._pythons) and not (built.uses_own_python or self._options.image)
        project.lacking[MODULES] = self._optional.names if self._optional and built.has_users_packages else tuple
        return replace(
            each, packages=built.packages, programs=built.programs, env={**requirements.variables, **each.env}
        )

    def _may_lack_variables(self, built: Environments, nodes: Sequence[types_pb2.Node]) -> bool:
        """Returns whether compiled code must stay on the machines that get the user's variables. The search takes
        seconds, so it is spared if the pool has no others. Raises FailedPrecondition if it has only those."""
        if not (built.archives and (withheld := world.withheld_names(self._options))):
            return False
        if all(map(is_own, nodes)):
            return True
        if read := variables.in_archives(built.archives, withheld):
            variables.explain("a package or a program of the command", read, nodes, self._note)
        return bool(read)

    def _put_variables(self) -> None:
        """Stores the user's exported variables in the batch's secret, which is deleted with its workflow."""
        data = world.secret_data(world.variables(self._options)) | batch_variables.of_host(socket.gethostname())
        request = secret_pb2.PutSecretRequest(type=OPAQUE, data=data, audiences=[batch_variables.AUDIENCE])
        request.metadata.name = batch_variables.secret_of(self._remote.workflow)
        request.metadata.namespace = self._remote.namespace
        self._remote.call(rpc.PutSecret, request)

    def _put(self, each: BatchCommand) -> None:
        """Stores the batch's workflow with this command. Raises FailedPrecondition if the fabric is too old for it."""
        remote = self._remote
        request = definition.request_of(
            remote.namespace, remote.workflow, each, self._options, bucket=self._bucket, only_own=self._needs_own_nodes
        )
        try:
            stored = remote.call(rpc.PutWorkflow, request).workflow
        except PermissionDenied as error:
            if error.reason == "PolicyDenied":  # its remedy is for a manifest
                image = self._options.image or batch_names.IMAGE
                error.remedy = f"the batch runs the image {image}; change its flags, or have an admin change the policy"
                if self._options.gpus:  # a grant is for a workload's name, and a batch's changes
                    error.remedy = "--gpus needs a policy that allows the devices nvidia.com/gpu=*; see docs/policy.md"
            raise
        if stored.spec.steps[0].batch.directory != each.directory:  # an older coordinator drops what it does not know
            runs.delete_workflow(remote, [SHARED_GROUP])
            raise FailedPrecondition(
                "the fabric's release is too old for the batches of this client",
                reason="UpgradeRequired",
                remedy="run `cloudlessctl upgrade`",
            )
