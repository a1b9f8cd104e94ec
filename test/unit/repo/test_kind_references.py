"""Outside its own packages, a resource kind is named in at most three source files.

Source files are the hand-written Python modules of the product; `cloudless.testing` and generated code do not count. A
kind's own files are its three `resources/<kind>` packages and its command group, `ctl/commands/<kind>`. Comments and
docstrings are ignored. A file names the kind `Thing` if it

- imports one of the kind's own files, its generated modules, or its model modules in `RELEASED`;
- uses the identifier `Thing`, `ThingSpec`, `ThingRecord` or `ThingManifest`, or the name of one of its standard RPCs
  or commands (`PutThing`, `ListThings`, ...), as an identifier or in a string;
- or has the string "Thing", "thing" or "things".

`EXCEPTIONS` lists the files that do not count, each with its reason. `TRANSLATORS` count for no kind: they map the
kinds of other formats onto all of ours.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from cloudless.resources import KINDS, Kind

ROOT = Path(__file__).parents[3]
FILES_MAX = 3
TRANSLATORS = (
    "cloudless/manifest/foreign/",
    "cloudless/manifest/config_inlining.py",
    "coordinator/rpc/gateway/manifests.py",
)

# The model modules of kinds that were released before they had a package. Their import paths are public.
RELEASED: dict[str, tuple[str, ...]] = {
    "Secret": ("cloudless.core.secret", "cloudless.core.secret_rules"),
    "Service": ("cloudless.core.service", "cloudless.core.service_rules", "cloudless.api.v1.discovery_pb2"),
    "Policy": ("cloudless.core.policy",),
}
# Workloads have volumes too, so the bare word does not name this kind; its record class does.
RECORDS = {"Volume": "PersistentVolume"}
PUBLIC = "a released module of the shared package keeps its path and its public names"
NAMESPACES = "the console finds namespaces by listing what is in them"
PROBLEMS = "problems and the coverage of backups are judged across kinds"
PROJECTS = "a Compose project owns resources of the kinds that it can become"
HOMONYM = "the word means something else here"
# By kind and reason: paths separated by spaces, with alternatives in braces.
EXCEPTIONS: dict[str, dict[str, str]] = {
    "Autoscaler": {"the scaling algorithm": "coordinator/core/autoscaling/{behavior,decision,targets}.py"},
    "Ingress": {
        PROJECTS: "cloudless/deployed/compose_projects.py",
        PROBLEMS: "cloudless/problems/{model,rules/ingresses}.py",
        "the proxy on ingress nodes": "agent/ingress/{config,endpoints,frontends,metrics,routes}.py agent/paths.py",
        "sessions carry the route table": "agent/session/stream.py coordinator/{assembly,sessions/session}.py",
        "monitoring": "cloudless/dev/dashboards.py coordinator/metrics/certificates.py",
        "a Compose project's former routes are deleted": "cloudless/deployed/compose_routes.py",
        "commands that say whether a host answers": "ctl/commands/{apply,doctor/findings,wait}.py",
        HOMONYM: (  # a direction of traffic
            "agent/network/{policies,shaping}.py cloudless/resources/networkpolicy/manifest.py "
            "ctl/resources/networkpolicy/resource.py"
        ),
    },
    "Quota": {"enforcement": "coordinator/core/quotas/{limits,placement,usage,writes}.py"},
    "Bucket": {
        PROBLEMS: "cloudless/problems/rules/{backups,storage}.py ctl/commands/doctor/findings.py",
        NAMESPACES: "cloudless/console/account.py",
        "the console's object browser": "cloudless/console/{objects,s3}.py",
        "the metadata of its objects": (
            "coordinator/resources/object/{apply,cleanup,commands,committer,draft,expiry,expiry_rules}.py"
            " coordinator/resources/object/{limits,listing,reads,records,service,tables,writes}.py"
            " coordinator/core/object_store.py coordinator/backup/create.py"
        ),
        "the S3 API": (
            "agent/storage/s3/{access,routes}.py"
            " agent/storage/s3/operations/{attributes,buckets,cors,lifecycle,listing,multipart,tagging}.py"
        ),
        "storage nodes hold and repair its data": (
            "coordinator/resources/repair/{api,controller,fleet,metrics,survey}.py"
            " coordinator/resources/storagenode/{api,rules}.py ctl/commands/storage.py"
        ),
        "job steps keep their logs and files in one": (
            "cloudless/resources/workflow/docs.py ctl/resources/workflow/describe.py"
        ),
        "the index of runs has buckets of its own": "coordinator/resources/run/{index,polling}.py",
        "volume snapshots are kept in buckets": "coordinator/resources/volumesnapshot/{results,task_api}.py",
        HOMONYM: (  # a bucket of any S3 server
            "agent/snapshots/tasks.py cloudless/{s3_endpoint,resources/volume/manifest}.py coordinator/backup/upload.py"
        ),
    },
    "Workflow": {
        "job steps use volumes": "coordinator/resources/volumesnapshot/mounts.py",
        PROBLEMS: "cloudless/problems/rules/incidents.py",
        NAMESPACES: "cloudless/console/account.py",
        "runs, their triggers and their steps belong to a workflow": (
            "coordinator/resources/run/{effects,tables}.py coordinator/resources/runapi/{run_api,telemetry,views}.py "
            "coordinator/resources/trigger/{api,catalog,metrics}.py coordinator/resources/stepjob/jobs.py "
            "coordinator/resources/builtin/{controller,inference}.py cloudless/core/workflow/variables.py "
            "cloudless/builtin_worker/{lineage,notifications}.py"
        ),
        "a DAG of Airflow's API is a workflow": "coordinator/resources/airflow/{api,dags,search}.py",
        "a process of Camunda's API is a workflow": "coordinator/resources/camunda/{definitions,routes,tasks}.py",
        "metrics have the label `workflow`": "cloudless/dev/workflows_dashboard.py",
        "the Python client builds and tests workflows": "cloudless/client/_authoring/{builder,tests,trial}.py",
        "a BPMN file is a manifest of workflows": "cloudless/manifest/bpmn_files.py",
        "audit records name the target of a request": "coordinator/rpc/audit_subject.py",
        "the Python client starts runs": "cloudless/client/{_async_client,_client}.py",
        "the commands for runs and tasks": (
            "ctl/cli/{run_options,tree}.py ctl/commands/{logs/steps,run,task/__init__}.py "
            "ctl/resources/run/{calls,resource,status,wait}.py"
        ),
    },
    "ConfigMap": {
        PROJECTS: "cloudless/deployed/compose_projects.py",
        "an apply compares uploaded files with a volume": "ctl/commands/cp/changed_files.py",
        "superseded uploads are removed": "cloudless/deployed/compose_updates.py ctl/resources/workload/deployed.py",
        "assignments carry the config maps that replicas use": "coordinator/core/{assignments,config_maps}.py",
        "hints for the commands of other tools": "ctl/cli/suggestions.py",
    },
    "Volume": {
        "copies that nodes report without a record are listed": "coordinator/core/volumes/found_copies.py",
        "the rules of a volume's users say where its data may go": (
            "coordinator/core/scheduler/volumes.py coordinator/resources/volumesnapshot/{key_holders,mounts}.py"
        ),
        "an apply compares uploaded files with a volume": "ctl/commands/cp/{changed_files,volume_uploads}.py",
        PROJECTS: "cloudless/deployed/compose_projects.py",
        PROBLEMS: "cloudless/problems/{model,rules/volumes}.py",
        NAMESPACES: "cloudless/console/account.py",
        "an apply protects and plans a project's data": "cloudless/{console/manifests,deployed/compose_updates}.py",
        "audit records name the target of a request": "coordinator/rpc/audit_subject.py",
        "quotas limit their size": "coordinator/core/quotas/usage.py",
        "the leader exports the size and use of volumes": "coordinator/metrics/collector.py",
        "placing a replica binds and attaches its volumes, and nodes report them": (
            "coordinator/core/volumes/{attachments,demand,inventory,reports,table}.py coordinator/fsm/apply/volumes.py"
        ),
        "plans, drains and removals name the data at stake": (
            "coordinator/core/volumes/at_stake.py coordinator/rpc/services/planning.py ctl/commands/plan.py "
            "ctl/resources/node/data.py"
        ),
        "`cp` copies a volume's files": "coordinator/rpc/services/port_forward_cp.py ctl/commands/cp/transfer.py",
        "`delete` keeps the volumes of manifests and workloads": "ctl/commands/delete.py",
        "snapshots are of volumes, and transfers replace their copies": (
            "cloudless/resources/volumesnapshot/model.py coordinator/core/volumes/{snapshots,tasks,transfers}.py "
            "coordinator/resources/volumesnapshot/{captures,commands,controller,plan_snapshots,plan_transfers,results,"
            "rules,starts,targets,task_api,transfer_api,transfers}.py coordinator/metrics/volume_snapshots.py "
            "ctl/resources/node/moves.py ctl/resources/volumesnapshot/resource.py"
        ),
    },
    "VolumeSnapshot": {
        PROBLEMS: "cloudless/problems/{model,rules/snapshots}.py coordinator/backup/coverage.py",
        "nodes get their tasks with their volumes": "coordinator/core/volumes/{snapshots,tasks,transfers}.py",
        "the leader exports their number and age": "coordinator/metrics/volume_snapshots.py",
        "the commands and the description of volumes": (
            "ctl/commands/volume/{snapshots,transfers}.py ctl/resources/volume/{protection,transfer}.py"
        ),
    },
    "NetworkPolicy": {
        PROJECTS: "cloudless/deployed/compose_projects.py",
        "the coordinator sends policies to the nodes": (
            "coordinator/core/network/policies.py coordinator/sessions/service_catalog.py"
        ),
        "the agent's firewall enforces them": "agent/network/{catalogue,policies}.py",
        "they also apply to the proxy for processes": (
            "agent/core/proxy_routing.py coordinator/core/network/tunnel_access.py"
        ),
    },
    "Secret": {
        PROJECTS: "cloudless/{console/manifests,deployed/compose_projects}.py",
        "an apply compares uploaded files with a volume": "ctl/commands/cp/changed_files.py",
        PROBLEMS: "coordinator/backup/coverage.py",
        "ingresses have passwords and certificates": (
            "cloudless/deployed/compose_routes.py cloudless/resources/ingress/{manifest,model}.py "
            "coordinator/resources/ingress/{api,feed,status,table,users}.py"
        ),
        "the certificates of ingresses come from secrets, and are stored as secrets": (
            "cloudless/core/certificate.py coordinator/resources/certificate/{serving,state}.py "
            "coordinator/resources/ingress/issuance/{controller,decisions}.py"
        ),
        "the master key also seals the keys of buckets": (
            "coordinator/resources/bucket/{api,gateway_api,internal,key_api,keys,sealing,state}.py"
        ),
        "the keys of a destination for volume snapshots": (
            "cloudless/resources/volume/manifest.py coordinator/resources/volumesnapshot/task_api.py"
        ),
        "audit records name the target of a request": "coordinator/rpc/audit_subject.py",
        "every coordinator runs the controller of the master key": "coordinator/assembly.py",
        "the built-in worker of workflows receives secrets": "coordinator/resources/builtin/tasks.py",
        "processes and modules receive secrets": "agent/runtime/process/replica_secrets.py",
        "a section of Compose files": "cloudless/manifest/compose_files.py",
        PUBLIC: "cloudless/core/{secret,secret_rules}.py cloudless/manifest/{documents,secrets}.py",
        "the Python client reads and writes values": "cloudless/client/{_async_client,_client,_secrets}.py",
        "workloads mount secrets as volumes": (
            "agent/runtime/containerd/storage.py cloudless/core/{policy_rules,volume_rules}.py "
            "cloudless/manifest/docs.py"
        ),
        "hints for the commands of other tools": "ctl/cli/suggestions.py",
    },
    "Service": {
        PROJECTS: "cloudless/deployed/compose_projects.py",
        PROBLEMS: "cloudless/problems/{model,rules/services}.py",
        "nodes reserve and report their node ports": (
            "agent/network/{node_ports,reservations}.py agent/session/stream.py "
            "coordinator/core/network/port_reports.py coordinator/sessions/status_recorder.py"
        ),
        "ingresses route to services": (
            "agent/ingress/{endpoints,node}.py cloudless/resources/ingress/manifest.py "
            "coordinator/resources/ingress/status.py"
        ),
        "an AI provider of a workflow can be a service": (
            "cloudless/resources/workflow/builtin_steps.py coordinator/resources/workflow/preparation.py"
        ),
        "quotas limit their node ports": "coordinator/core/quotas/usage.py",
        PUBLIC: "cloudless/core/{service,service_rules}.py cloudless/manifest/{documents,encode,service_docs}.py",
        "the coordinator computes endpoints and sends them to the nodes": (
            "coordinator/core/network/{address_owners,endpoints,tunnel_access}.py "
            "coordinator/sessions/{dispatcher,service_catalog}.py"
        ),
        "the agent's DNS, load balancer and firewall implement services": (
            "agent/core/{backends,locality,proxy_routing,service_dns,service_names}.py "
            "agent/network/{catalogue,isolation,load_balancer,services}.py "
            "agent/runtime/containerd/{sandbox_files,sandbox_names}.py cloudless/core/egress_rules.py"
        ),
        "network policies select the replicas of the service catalog": (
            "agent/network/policies.py cloudless/resources/networkpolicy/matching.py "
            "coordinator/core/network/policies.py"
        ),
        "node ports conflict with the host ports of workloads": (
            "coordinator/core/workloads/resources.py coordinator/fsm/apply/workloads.py"
        ),
        "a service is a target of `network ping`": (
            "coordinator/core/network/ping_targets.py coordinator/rpc/services/network.py ctl/commands/network/ping.py"
        ),
        HOMONYM: (  # a gRPC service, a workload type, a Compose service, a registry's token service
            "agent/{images/login,storage/s3/routes}.py cloudless/core/spec.py cloudless/manifest/docs.py "
            "cloudless/client/{_routing,_rpcs,_writes}.py ctl/{cli/suggestions,resources/stub}.py"
        ),
    },
    "Policy": {
        "policies restrict the hosts and secrets of ingresses": "coordinator/resources/ingress/{api,feed,status}.py",
        PUBLIC: "cloudless/core/{policy,policy_rules}.py cloudless/manifest/{documents,encode,policy_docs,schema}.py",
        "the policy engine, which the scheduler calls": (
            "coordinator/core/policy/{admission,conditions,defaults,destinations,evaluation,messages,placement,"
            "resources,rules,security_context,signing}.py"
        ),
        "workload commands pass admission control": (
            "coordinator/core/commands.py coordinator/fsm/apply/admission.py coordinator/rpc/services/admission.py"
        ),
        "policies restrict placement": (
            "coordinator/core/reconcile/{dirty,plan_builder}.py coordinator/fsm/apply/plan.py"
        ),
        "assignments carry the image signatures that policies require": (
            "coordinator/core/assignments.py coordinator/sessions/dispatcher.py"
        ),
        "a new fabric gets the default policies": "coordinator/bootstrap.py",
        HOMONYM: "agent/network/rulesets.py cloudless/manifest/docs.py",  # of an nftables chain; the restart policy
    },
}


@cache
def sources() -> dict[str, str]:
    paths = (path for top in ("cloudless", "agent", "coordinator", "ctl") for path in (ROOT / top).rglob("*.py"))
    found = {path.relative_to(ROOT).as_posix(): path for path in paths if "_pb2" not in path.name}
    skipped = ("cloudless/testing/", "cloudless/agent/", "cloudless/coordinator/", "cloudless/ctl/")  # three symlinks
    return {name: path.read_text() for name, path in sorted(found.items()) if not name.startswith(skipped)}


def names_kind(source: str, kind: Kind) -> bool:
    name, singular, plural = kind.name, kind.singular, kind.plural
    released = "".join(f"|{re.escape(module)}" for module in RELEASED.get(name, ()))
    module = re.compile(
        rf"(cloudless\.(.+\.)?(resources|commands)\.{singular}|.+\.{singular}_pb2{released})(_grpc|\..+)?"
    )
    rpcs = rf"(Put|Get|Delete){name}|(List|Watch){kind.plural_name}"
    record = RECORDS.get(name, name)
    identifier = re.compile(rf"{record}|{name}(Spec|Record|Manifest)|({rpcs})(Request|Response)?")
    # In lower case, the example kind's name is an ordinary word too.
    words = name if name in (*RECORDS, "Note") else f"{name}|{singular}|{plural}"
    string = re.compile(rf"{words}|(.*/)?({rpcs})")
    if not re.search(f"{singular}|{plural}{released}", source, re.IGNORECASE):
        return False
    patterns = {"module": module, "identifier": identifier, "string": string}
    return any(patterns[sort].fullmatch(word) for sort, word in _words(source))


def _words(source: str) -> Iterator[tuple[str, str]]:
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Import(names=names):
                yield from (("module", each.name) for each in names)
            case ast.ImportFrom(module=module, names=names):
                yield from (("module", f"{module}.{each.name}") for each in names)
            case ast.Name(id=word) | ast.Attribute(attr=word) | ast.ClassDef(name=word):
                yield "identifier", word
            case ast.Constant(value=str(word)):
                yield "string", word


def naming(kind: Kind) -> set[str]:
    own = re.compile(rf"(cloudless|coordinator|ctl)/resources/{kind.singular}/|ctl/commands/{kind.singular}(/|\.py)")
    counted = {name: source for name, source in sources().items() if not name.startswith(TRANSLATORS)}
    return {name for name, source in counted.items() if not own.match(name) and names_kind(source, kind)}


def excepted(kind: Kind) -> set[str]:
    paths = set()
    for pattern in " ".join(EXCEPTIONS.get(kind.name, {}).values()).split():
        before, _, rest = pattern.partition("{")
        alternatives, _, after = rest.partition("}")
        paths |= {before + each + after for each in alternatives.split(",")}
    return paths


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.singular)
def test_few_files_name_a_kind(kind: Kind) -> None:
    found, exceptions = naming(kind), excepted(kind)
    counted = sorted(found - exceptions)
    assert "cloudless/resources/__init__.py" in counted
    assert len(counted) <= FILES_MAX, counted
    assert sorted(exceptions - found) == [], "these no longer name the kind: remove them from EXCEPTIONS"


@pytest.mark.parametrize(
    ("source", "named"),
    [
        ("from cloudless.coordinator.resources.thing.state import TABLE", True),
        ("from cloudless.resources import thing", True),
        ("from cloudless.api.v1 import thing_pb2_grpc", True),
        ("stub.PutThing(request)", True),
        ("READS = {'ThingService/ListThings'}", True),
        ("changed = change.kind == 'thing'", True),
        ("'Stores one thing.'  # Thing", False),
        ("from cloudless.resources import things_of", False),
    ],
)
def test_the_rule(source: str, named: bool) -> None:
    assert names_kind(source, Kind("Thing", "things")) is named
