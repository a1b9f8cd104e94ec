"""Registers the RPCs of the built-in worker and of direct inference."""

from typing import Final

from cloudless.coordinator.workflows.builtin import inference, tasks

SERVICERS: Final = (inference.SERVICER, tasks.SERVICER)
