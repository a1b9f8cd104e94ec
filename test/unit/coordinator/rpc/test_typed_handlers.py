"""Each RPC handler declares the request type of its RPC, so that mypy checks how it uses the request's fields."""

from __future__ import annotations

import subprocess
import sys
import typing
from typing import Any

import pytest
from google.protobuf.descriptor import Descriptor
from google.protobuf.message_factory import GetMessageClass

from cloudless.coordinator.rpc import registry
from cloudless.coordinator.rpc.services.backup_status import BackupStatus
from cloudless.coordinator.rpc.services.can_i import Access
from cloudless.coordinator.rpc.services.problems import Problems
from cloudless.coordinator.storage.objects.service import ObjectStore

# The classes with the handlers, for the servicers whose `create` is not that class.
WRAPPED = {
    "AccessService": Access,
    "ProblemService": Problems,
    "ObjectService": ObjectStore,
    "BackupStatusService": BackupStatus,
}


def accepts(hint: Any, message: Descriptor) -> bool:
    """Whether the hint is the message's class, a union or stream of it, or a protocol of some of its fields."""
    if getattr(hint, "_is_protocol", False):
        return typing.get_type_hints(hint).keys() <= set(message.fields_by_name)
    return GetMessageClass(message) in (hint, *typing.get_args(hint))


@pytest.mark.slow
def test_every_handler_declares_its_request_type() -> None:
    """In a new process, because another test may have imported `coordinator.main`, which drops the annotations."""
    assert subprocess.check_output([sys.executable, "-P", __file__], text=True) == "[]\n"


def untyped_handlers() -> list[str]:
    untyped = []
    for servicer in (*registry.SERVICERS, registry.ENROLLMENT):
        if not servicer.service.full_name.startswith("cloudless."):
            continue  # gRPC's own health and reflection services
        handlers = WRAPPED.get(servicer.service.name, servicer.create)
        for method in servicer.methods:
            hints = typing.get_type_hints(getattr(handlers, method.handler or method.name))
            request = hints.get("request") or hints.get("stream")
            if not accepts(request, servicer.service.methods_by_name[method.name].input_type):
                untyped.append(f"{method.name}: {request}")
    return untyped


if __name__ == "__main__":
    print(untyped_handlers())
