"""Defines the manifest of the Volume kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.core.fields import Declared
from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare
from cloudless.core.storage.volume_tasks import SnapshotHook
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.volume.model import VolumeSpec, validate_volume
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotDestination, SnapshotPolicy, VolumeSource
from cloudless.resources.volume.standby import StandbyPolicy


@dataclass(frozen=True, slots=True)
class VolumeManifest(Document):
    spec: VolumeSpec

    kind = registered("Volume")
    validate = validate_volume
    field_docs = {
        "metadata": "Name, namespace and labels of the volume.",
        "spec": "Size, location and snapshots of the volume.",
    }
    spec_docs = {
        VolumeSpec: {
            "size_bytes": Declared(
                "Size, which can only be raised. When left out, the volume starts small and grows as it fills.",
                if_empty="the volume starts small and grows",
            ),
            "node": Declared(
                "Node to create the volume on at once; when left out, the node of the first replica that uses it.",
                if_empty="the first replica's node gets the volume",
            ),
            "snapshots": "Schedule, retention and destination of snapshots.",
            "source": "The snapshot that a new volume starts as a copy of.",
            "failover": "Continues from the standby or the latest snapshot when the node is away. Off when left out.",
            "on_drain": Declared(
                "move takes the volume along when its node is drained; stay leaves it. move when left out.",
                if_empty="a drain moves the volume",
            ),
            "standby": "Keeps a current copy on another node, for fast failovers and drains; {} uses the defaults.",
            "protection": Declared(
                "none exempts it from the fabric's default standby and snapshots. default when left out.",
                if_empty="the fabric's default applies",
            ),
            "directory": "An existing directory of the node to use. Cloudless never deletes its files.",
            "share": "An NFS export or an SMB share to mount. Cloudless never deletes its files.",
            "disk": Declared(
                "A directory on another disk of the node, such as /mnt/hdd, in which the volume is created.",
                if_empty="the volume is in the node's data directory",
            ),
        },
        VolumeDirectory: {
            "path": "Absolute path of the directory on the node.",
            "read_only": "No replica can write to it, whatever its mount says.",
        },
        VolumeShare: {
            "type": "nfs or smb.",
            "server": "Host name or IP address of the server, as the node reaches it.",
            "path": "The NFS export, or /SHARE or /SHARE/DIRECTORY for SMB.",
            "options": "Mount options, such as vers=4.1 or uid=1000. Only common ones are allowed.",
            "secret": Declared(
                "For SMB, a Secret with username, password and optionally domain. When left out, a guest.",
                if_empty="an SMB share is mounted as a guest",
            ),
            "read_only": "No replica can write to it, whatever its mount says.",
        },
        StandbyPolicy: {
            "node": Declared(
                "Node to keep the standby on; when left out, the most stable one that fits.",
                if_empty="the coordinator chooses the node",
            ),
            "interval_ms": Declared(
                "How often the changes are sent, from 5s to 24h; 1m when left out.",
                if_empty="the changes are sent every minute",
            ),
        },
        SnapshotPolicy: {
            "schedule": "Cron expression, such as @hourly. When left out, snapshots are taken only on request.",
            "time_zone": Declared(
                "Time zone of the schedule, such as Europe/Berlin; UTC when left out.", if_empty="the time zone is UTC"
            ),
            "keep": Declared(
                "How many scheduled snapshots are kept; 7 when left out.", if_empty="7 snapshots are kept"
            ),
            "keep_for_ms": Declared(
                "Age at which a scheduled snapshot is deleted, unless it is the latest.",
                if_empty="no snapshot is deleted for its age",
            ),
            "hook": "A command that runs in a replica before each snapshot. If it fails, the snapshot fails.",
            "max_pause_ms": Declared(
                "Longest time for which a snapshot may freeze the replicas; 10s when left out.",
                if_empty="the replicas may be frozen for 10s",
            ),
            "destination": "An S3 bucket outside the fabric. When left out, the fabric's own object store.",
        },
        SnapshotHook: {
            "container": Declared(
                "The container to run it in; when left out, the first.", if_empty="the hook runs in the first container"
            ),
            "command": "The program and its arguments.",
            "timeout_ms": Declared(
                "Time after which the command counts as failed; 30s when left out.", if_empty="the timeout is 30s"
            ),
        },
        SnapshotDestination: {
            "endpoint": "URL of the S3 service, such as https://s3.example.com.",
            "region": Declared(
                "Region for signing requests; us-east-1 when left out.", if_empty="the region is us-east-1"
            ),
            "bucket": "Name of a bucket that exists.",
            "prefix": "Start of the keys, such as backups/.",
            "secret": (
                "A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, the PASSWORD that encrypts the snapshots, "
                "and optionally CA_PEM."
            ),
        },
        VolumeSource: {"snapshot": "Name of a ready VolumeSnapshot in the same namespace."},
        FailoverPolicy: {
            "after_ms": (
                "How long the node must be away, at least 1m. Replicas stop after half of this time without a "
                "coordinator."
            ),
        },
    }
