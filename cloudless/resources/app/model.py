"""Defines and validates apps. Each class has the fields of its message in app.proto."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from typing import Annotated, Final

from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.resources.app.git import AppCommit, AppGitSource, AppGitState, git_violations
from cloudless.resources.app.updates import AppUpdatePolicy, AppUpdateState, update_violations
from cloudless.resources.ingress.model import IngressSpec

REVISIONS_MAX: Final = 10
MEMBERS_MAX: Final = 1000  # one log entry writes them all
VERIFYING, HEALTHY, FAILED = "Verifying", "Healthy", "Failed"  # the outcomes of a revision
SOURCE_TYPES: Final = ("compose", "helm", "manifests")
# Each has a field in `AppResource`, named in lower case.
MEMBER_KINDS: Final = (
    *("Secret", "ServiceAccount", "ConfigMap", "Bucket", "Volume", "NetworkPolicy", "DisruptionBudget", "Service"),
    *("Workload", "ProxyConfig", "Ingress", "Autoscaler", "Workflow"),
)


@quick_frozen
class AppSpec:
    """Holds the settings of an app. Its resources are in its revisions."""

    updates: AppUpdatePolicy | None = None
    git: AppGitSource | None = None


@quick_frozen
class AppMember:
    """Names a resource of a revision. `stored`: the revision's content only names it, so a rollback needs the stored
    one."""

    kind: str = ""
    name: str = ""
    stored: bool = False


@quick_frozen
class AppRevision:
    number: int = 0
    created_at_ms: int = 0
    actor: str = ""
    cause: str = ""
    source_type: str = ""
    origin: str = ""
    content_secret: str = ""  # revisions that differ only in their images share one
    members: tuple[AppMember, ...] = ()
    images: Mapping[str, str] = dataclasses.field(default_factory=dict)
    commit: AppCommit | None = None
    content_digest: str = ""
    outcome: Annotated[str, Since(18)] = ""  # empty: unknown
    failure: Annotated[str, Since(18)] = ""
    watched: Annotated[tuple[str, ...], Since(18)] = ()
    references: Annotated[tuple[str, ...], Since(18)] = ()
    unattended: Annotated[bool, Since(18)] = False
    returns_to: Annotated[int, Since(18)] = 0
    watched_routes: Annotated[tuple[str, ...], Since(19)] = ()
    returns: Annotated[bool, Since(20)] = False
    found_absent: Annotated[tuple[AppMember, ...], Since(20)] = ()
    imports: Annotated[Mapping[str, str], Since(20)] = dataclasses.field(default_factory=dict)

    @property
    def may_return(self) -> bool:
        """Returns whether the fabric takes the revision back if it fails. A commit of release 0.4 lacks `returns`."""
        return self.returns or self.unattended


@quick_frozen
class AppStatus:
    """Describes an app's status, which is computed when the app is read, and never stored."""

    phase: str = ""
    message: str = ""
    workloads: int = 0
    ready_workloads: int = 0
    orphans: tuple[AppMember, ...] = ()


@quick_frozen
class AppRoute:
    """Describes a deleted ingress: its rules, and the restrictions that were set on it by hand."""

    name: str = ""
    spec: IngressSpec = IngressSpec()
    revision: int = 0  # the number of the app's revision when it was deleted


@quick_frozen
class App:
    metadata: Metadata = Metadata()
    spec: AppSpec = AppSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    history: tuple[AppRevision, ...] = ()  # oldest first
    update: AppUpdateState | None = None
    git: AppGitState | None = None
    pulled_images: Mapping[str, str] = dataclasses.field(default_factory=dict)  # the next apply switches to these
    former_routes: Annotated[tuple[AppRoute, ...], Since(18)] = ()  # oldest first

    @property
    def current(self) -> AppRevision:
        """Returns the newest revision; its number is 0 if nothing was applied yet."""
        return self.history[-1] if self.history else AppRevision()


def validate_app(metadata: Metadata, spec: AppSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    if spec.git is not None:
        yield from git_violations(spec.git)
    if spec.updates is not None:
        yield from update_violations(spec.updates)
