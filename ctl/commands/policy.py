"""Implements `policy`, which manages policies and tests manifests against them."""

from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import policy_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.apply import apply
from cloudless.ctl.output import formats
from cloudless.ctl.resources import manifests
from cloudless.ctl.resources.stub import fill_spec
from cloudless.errors import InvalidArgument, PermissionDenied

policy = group("policy", "Manage and test policies.")
TESTED_MAX = 100  # in one call


@command("get")
def get(app: App, *, names: options.GroupNames, format: options.Output = "table") -> None:
    """Show fabric-wide policies by name, or with -n those of a namespace.

    \b
    cloudlessctl policy get registries -o yaml
    """
    get_.show(app, tuple(f"policy/{name}" for name in names), format=format)


@command("test")
def evaluate(
    app: App,
    *,
    files: Annotated[tuple[str, ...], options.manifests("Workload manifests; repeatable.")],
    given: Annotated[
        tuple[str, ...],
        options.path(
            "--policy", metavar="FILE|DIR", help="Policy manifests to test besides the stored ones; repeatable."
        ),
    ] = (),
    only: Annotated[bool, typer.Option("--only", help="Ignore the stored policies; use only --policy.")] = False,
    actor: Annotated[
        str, typer.Option("--as", metavar="user/NAME", help="User to test as; other users require the admin role.")
    ] = "",
    recursive: options.Recursive = False,
    format: options.DataOutput = "table",
) -> int:
    """Test manifests against policies without applying them.

    Exits with status 4 if a workload would be denied. A policy from --policy replaces the stored one of the same name.
    Policies in the -f manifests are tested too.

    \b
    cloudlessctl policy test -f web.yaml
    cloudlessctl policy test -f web.yaml --policy registries.yaml --only
    """
    if only and not given:
        raise usage("--only requires --policy", "name policies with --policy")
    found = manifests.read_all(app, files, recursive=recursive)
    tried = list(found.policies)
    if given:
        more = manifests.read_all(app, given, recursive=recursive)
        if more.manifests:
            first = more.manifests[0]
            raise InvalidArgument(
                f"{first.file}:{first.line}: --policy accepts only policies", remedy="name workloads with -f"
            )
        if not more.policies:
            raise InvalidArgument("there is no policy in the manifests of --policy", reason="BadManifest")
        tried += more.policies
    if not found.manifests:
        raise InvalidArgument("there is no workload in the manifests of -f", reason="BadManifest")
    verdicts: list[Any] = []
    count = 0
    for at in range(0, len(found.manifests), TESTED_MAX):
        request = policy_pb2.TestPoliciesRequest(only_given=only, actor=actor)
        for manifest in tried:
            fill_spec(manifest, request.policies.add())
        for workload in found.manifests[at : at + TESTED_MAX]:
            fill_spec(workload, request.workloads.add())
        answer = rpc.TestPolicies(app.client, request)
        verdicts += answer.verdicts
        count = answer.policies
    _show(app, verdicts, count, format)
    return 0 if all(verdict.allowed for verdict in verdicts) else PermissionDenied.exit_code


def _finding(finding: policy_pb2.PolicyFinding) -> str:
    """Returns a line with the finding's policy, rule, field and message."""
    name = f"{finding.policy_namespace}/{finding.policy}" if finding.policy_namespace else finding.policy
    where = f"{finding.field}: " if finding.field else ""
    return f"policy {name}, rule {finding.rule}: {where}{finding.message}"


def _show(app: App, verdicts: list[policy_pb2.PolicyVerdict], count: int, format: str) -> None:
    """Prints each workload's verdict with its denials, audits and required signatures, or as data."""
    if format in ("json", "yaml"):
        formats.print_data(app, format, {"policies": count, "items": [formats.plain(verdict) for verdict in verdicts]})
        return
    for verdict in verdicts:
        name = f"workload/{verdict.name}"
        app.print(f"{name} passes {count} policies" if verdict.allowed else f"{name} is denied")
        for finding in verdict.denials:
            app.print(f"  deny   {_finding(finding)}")
        for finding in verdict.audits:
            app.print(f"  audit  {_finding(finding)}")
        for demand in verdict.signatures if verdict.allowed else ():
            whom = "the key" if len(demand.keys) == 1 else f"one of {len(demand.keys)} keys"
            app.print(f"  node   {demand.policy}: {demand.reference} starts only if it is signed by {whom}")


policy.add(get_.lister("policies"), get, evaluate, apply)
policy.add(describe_.describer("policy", "Show the details of policies.", "registries"))
policy.add(delete_.deleter("policy", "Delete fabric-wide policies, or with -n those of a namespace.", "registries"))
