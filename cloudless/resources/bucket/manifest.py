"""Defines Bucket manifests."""

from __future__ import annotations

from dataclasses import dataclass, replace

from cloudless.core.fields import Declared
from cloudless.resources import registered
from cloudless.resources.bucket.model import BucketSpec, BucketTag, BucketWebsite, CorsRule, ExpiryRule, with_defaults
from cloudless.resources.bucket.rules import validate_bucket
from cloudless.resources.bucket.snapshots import BucketSnapshotPolicy
from cloudless.resources.document import Document
from cloudless.resources.volume.manifest import VolumeManifest
from cloudless.resources.volume.policy import SnapshotDestination


@dataclass(frozen=True, slots=True)
class BucketManifest(Document):
    spec: BucketSpec

    kind = registered("Bucket")
    validate = validate_bucket
    field_docs = {
        "metadata": "Name, namespace and labels of the bucket.",
        "spec": "Durability, quota and rules of the bucket.",
    }
    spec_docs = {
        BucketTag: {
            "key": "Key of the tag.",
            "value": "Value of the tag.",
        },
        ExpiryRule: {
            "id": "Name of the rule, as S3 clients show it.",
            "disabled": "Whether the rule is switched off.",
            "prefix": "Applies only to keys that start with this text.",
            "tags": "Applies only to objects that have all of these tags.",
            "after_ms": Declared(
                "Age at which an object expires, such as 30d. With versioning, it becomes noncurrent.",
                if_empty="the rule removes nothing by it",
            ),
            "noncurrent_after_ms": Declared(
                "Time after which a version that was replaced or deleted is removed.",
                if_empty="the rule removes nothing by it",
            ),
            "uploads_after_ms": Declared(
                "Age at which an incomplete multipart upload is aborted.", if_empty="the rule removes nothing by it"
            ),
        },
        CorsRule: {
            "id": "Name of the rule, as S3 clients show it.",
            "origins": "Allowed origins, such as https://app.example.com. Each may contain one *.",
            "methods": "Allowed methods: GET, PUT, POST, DELETE or HEAD.",
            "headers": "Allowed request headers. Each may contain one *.",
            "expose_headers": "Response headers that the page may read.",
            "max_age_seconds": Declared(
                "How long a browser may cache the answer to a preflight request.",
                if_empty="the browser's default applies",
            ),
        },
        BucketSnapshotPolicy: {
            "schedule": Declared(
                "Cron expression, such as @hourly; @daily when left out.", if_empty="the schedule is @daily"
            ),
            "time_zone": Declared(
                "Time zone of the schedule, such as Europe/Berlin; UTC when left out.", if_empty="the time zone is UTC"
            ),
            "keep": Declared("How many snapshots are kept; 7 when left out.", if_empty="7 snapshots are kept"),
            "keep_for_ms": Declared(
                "Age at which a snapshot is deleted, unless it is the latest.",
                if_empty="no snapshot is deleted for its age",
            ),
            "destination": "An S3 bucket outside the fabric. Required.",
        },
        SnapshotDestination: VolumeManifest.spec_docs[SnapshotDestination],
        BucketWebsite: {
            "index_page": Declared(
                "Object that answers for a directory; index.html when left out.",
                if_empty="the index page is index.html",
            ),
            "error_page": Declared(
                "Key of the page that is sent with status 404; 404.html when left out.",
                if_empty="the error page is 404.html",
            ),
            "single_page": "Whether unknown paths get the top index page with status 200, for a client-side router.",
        },
        BucketSpec: {
            "replication_factor": Declared(
                "Copies of each object; 3 when left out. With fewer storage nodes the bucket works and is degraded.",
                if_empty="each object has 3 copies",
            ),
            "storage_class": Declared(
                "hot keeps copies. cold recodes data to 4+2 shards where six stable nodes exist. hot when left out.",
                if_empty="the class is hot",
            ),
            "quota_bytes": Declared(
                "Most bytes of all objects, versions and uploaded parts; unlimited when left out.",
                if_empty="there is no limit",
            ),
            "versioning": (
                "enabled keeps replaced and deleted objects as versions; suspended keeps those that exist. Off when "
                "left out; it cannot be switched off again."
            ),
            "expiry": "Rules that delete old objects, versions and incomplete uploads.",
            "cors": "Rules for cross-origin requests from browsers.",
            "tags": "Tags of the bucket, as S3 clients set them.",
            "snapshots": "Encrypted, incremental copies of all objects and versions outside the fabric.",
            "public_access": Declared(
                "What may be read without a key. read: every object. site: every object, but only through an ingress "
                "that serves the bucket as a site. policy: what a bucket policy or an ACL makes public. blocked when "
                "left out.",
                if_empty="public access is blocked",
            ),
            "website": "Index and error pages, for an ingress that serves the bucket as a site.",
        },
    }

    def with_defaults(self) -> BucketManifest:
        return replace(self, spec=with_defaults(self.spec))
