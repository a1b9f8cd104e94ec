"""Defines the names by which every agent and the scheduler know batches, apart from code that few of them need."""

from __future__ import annotations

from typing import Final

# There is no such registry (RFC 6761). Each agent assembles this image from its own installation.
DASK_PREFIX: Final = "dask-"  # begins the name of a batch whose items are the workers of a Dask cluster
IMAGE: Final = "builtin.cloudless.invalid/python:v1"
IMAGE_FEATURE: Final = "containerd.builtin-python"
PLATFORM_FEATURE: Final = "batch.python"  # its detail is the platform of the node's Python
VERSIONS_FEATURE: Final = "batch.versions"  # its detail is such as "Python 3.11.2, glibc 2.36"
