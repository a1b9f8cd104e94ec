"""Defines HostGrant manifests."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.core.model import NodeGrant
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.hostgrant.model import HostGrantSpec, validate_host_grant


@dataclass(frozen=True, slots=True)
class HostGrantManifest(Document):
    spec: HostGrantSpec

    kind = registered("HostGrant")
    validate = validate_host_grant
    affects_placement = True
    field_docs = {
        "metadata": "Name and namespace of the app, Compose project or single workload that gets the access.",
        "spec": "The host access, by node.",
    }
    spec_docs = {
        HostGrantSpec: {"nodes": "A workload that needs host access runs only on nodes whose entry has all of it."},
        NodeGrant: {
            "node": "Name of the node.",
            "host_paths": "Paths to mount, with everything below them: /srv/media, or /srv/media:ro for reading only.",
            "devices": "Device files and CDI devices: /dev/dri, /dev/ttyUSB*, nvidia.com/gpu=all.",
            "host_namespaces": "Namespaces of the host: network, pid or ipc.",
            "capabilities": "Capabilities that reach outside the container, such as NET_ADMIN.",
            "sysctls": "Sysctls of the container's namespaces, beyond those that every workload may set.",
            "privileged": "Whether containers may be privileged, which makes them root on the node.",
        },
    }
