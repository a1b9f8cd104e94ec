"""Defines a batch in the fabric: its workflow, with the files and packages that all items get."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.batch import definition, packages, payload, runs
from cloudless.batch.model import MapOptions
from cloudless.batch.remote import Remote
from cloudless.core.replacing import replace
from cloudless.core.spec import BatchCommand
from cloudless.errors import FailedPrecondition, PermissionDenied
from cloudless.workflow import batch_names

SHARED_GROUP: Final = "shared"


class Submitter:
    """`files` makes the archive of the files that all items see. `activity` and `note` are as in `Observer`."""

    def __init__(
        self,
        remote: Remote,
        each: BatchCommand,
        files: Callable[[], Iterable[bytes]] | None,
        requirements: packages.Requirements | None,
        options: MapOptions,
        *,
        bucket: str,
        activity: Callable[[str], None],
        note: Callable[[str], None],
    ) -> None:
        self._remote, self._each, self._files = remote, each, files
        self._requirements, self._options = requirements, options
        self._bucket, self._activity, self._note = bucket, activity, note
        self.is_defined = False

    def define(self) -> None:
        """Artifacts belong to a workflow, and its spec names them, so it is stored before and after them."""
        remote, requirements = self._remote, self._requirements
        targets = packages.targets_of(self._platforms(), self._options) if requirements else []
        if not (self._files or requirements) or remote.settings() is None:
            self._put("", {})
        files, built, failures = "", {}, []
        if self._files is not None:
            files = self._archive(self._files(), "the command's files")
        for target in targets if requirements else ():
            assert requirements is not None
            self._note(
                f"installing the packages of {requirements.origin} for Python {target.version} on {target.machine}"
            )
            try:
                with packages.installed(requirements, target) as installed:
                    built[target.key] = self._archive(payload.archive(installed), "packages")
            except FailedPrecondition as error:
                if error.reason != "BuildFailed":
                    raise
                failures.append(error)
        if requirements and not built:
            runs.delete_workflow(remote, [SHARED_GROUP])
            raise (
                failures[0]
                if failures
                else FailedPrecondition(
                    "no node can run batches",
                    reason="NoNodes",
                    remedy="join one, or upgrade them: cloudlessctl get nodes",
                )
            )
        for failure in failures:
            self._note(f"warning: {failure.message}, so such nodes get no items")
        if files or built:
            self._put(files, built)
        self.is_defined = True

    def _put(self, files: str, built: Mapping[str, str]) -> None:
        remote = self._remote
        each = replace(self._each, files=files, packages=dict(built))
        request = definition.request_of(remote.namespace, remote.workflow, each, self._options, bucket=self._bucket)
        try:
            remote.call(rpc.PutWorkflow, request)
        except PermissionDenied as error:
            if error.reason == "PolicyDenied":  # its remedy is for a manifest
                image = self._options.image or batch_names.IMAGE
                error.remedy = f"the batch runs the image {image}; change its flags, or have an admin change the policy"
            raise

    def _platforms(self) -> Iterator[str]:
        request = control_pb2.ListNodesRequest()
        request.options.page_size = 1000
        while True:
            response = self._remote.call(rpc.ListNodes, request)
            features = (each for view in response.nodes for each in view.node.device.features)
            yield from (each.detail for each in features if each.name == batch_names.PLATFORM_FEATURE)
            if not response.next_page_token:
                return
            request.options.page_token = response.next_page_token

    def _archive(self, content: Iterable[bytes], what: str) -> str:
        name = f"{SHARED_GROUP}/{secrets.token_hex(8)}"
        told = lambda size: self._activity(f"sending {what}: {size / 1e6:.0f} MB")  # noqa: E731
        return str(self._remote.write(name, [content], told=told)[0])
