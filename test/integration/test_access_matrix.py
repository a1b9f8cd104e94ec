"""Every RPC of the method table, by certificate and by token, for each role, in its own and a foreign namespace.

`EXPECTED` states the intended access by hand, and requests are built from the .proto descriptors, so nothing here
depends on the rules under test. A new RPC fails the first test until it is listed.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest
from google.protobuf import descriptor_pool
from google.protobuf.message_factory import GetMessageClass

from cloudless.api.v1 import auth_pb2, auth_pb2_grpc, secret_pb2, secret_pb2_grpc
from cloudless.coordinator.rpc.interceptors import failure_limit
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.core.model import Role
from cloudless.identity.channel import error_from_rpc
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator

# ROLE: that role or a higher one in the request's namespace. ROLE*: in all namespaces. `certificate`: not by token.
EXPECTED = {
    "tasks": """
        ListHumanTasks GetHumanTask ClaimHumanTask ReleaseHumanTask CompleteHumanTask DecideHumanTask ListStepVisits
    """,
    "viewer": """
        GetWorkload ListWorkloads WatchWorkloads ListRevisions GetReplica ListReplicas WatchReplicas GetUsage
        ExplainPlacement ListEvents WatchEvents GetPolicy ListPolicies TestPolicies GetService ListServices
        WatchServices GetConfigMap ListConfigMaps WatchConfigMaps GetVolume ListVolumes WatchVolumes GetNetworkPolicy
        ListNetworkPolicies WatchNetworkPolicies GetDisruptionBudget ListDisruptionBudgets WatchDisruptionBudgets
        GetAutoscaler ListAutoscalers WatchAutoscalers GetServiceAccount ListServiceAccounts WatchServiceAccounts
        GetVolumeSnapshot ListVolumeSnapshots WatchVolumeSnapshots ListProblems ListExposures
        GetApp ListApps WatchApps ListRestorePoints
        GetQuota ListQuotas WatchQuotas GetIngress ListIngresses WatchIngresses
        GetSnapshotSchedule ListSnapshotSchedules WatchSnapshotSchedules GetBackupStatus ListUnmanagedData
        GetProxyConfig ListProxyConfigs WatchProxyConfigs
        GetHostGrant ListHostGrants WatchHostGrants GetUsageHistory GetTraffic
        GetBucket ListBuckets WatchBuckets ListBucketKeys ListS3Endpoints GetBucketHealth
        GetWorkflowRun ListWorkflowRuns WatchWorkflowRun ListWorkflowRunHistory GetWorkflowRunContext ListIncidents
        GetWorkflow ListWorkflows WatchWorkflows ListWorkflowVersions GetWorkflowVersion
        GetTriggers ListPipelines ListBackfills
        ListPools ListDatasets GetLineage GetDatasetHistory ListDags SearchDagRuns ListTaskInstances ListBatchNodes
    """,
    "operator": """
        CreateWorkload UpdateWorkload ApplyWorkloads DeleteWorkload ScaleWorkload RestartWorkload ControlRollout
        StartRun DeleteReplica Logs Exec PortForward Copy PlanWorkloads PutService DeleteService PutConfigMap
        DeleteConfigMap PutVolume DeleteVolume PutNetworkPolicy DeleteNetworkPolicy PutDisruptionBudget
        DeleteDisruptionBudget PutAutoscaler DeleteAutoscaler PutServiceAccount DeleteServiceAccount
        PutSecret GetSecret ListSecrets DeleteSecret CreateSecret UpdateSecret RollbackSecret ListSecretVersions
        ApplyIngresses
        PutIngress DeleteIngress PutVolumeSnapshot DeleteVolumeSnapshot TransferVolume CancelVolumeTransfer
        PutSnapshotSchedule DeleteSnapshotSchedule ScrubVolume AcceptOlderVolume CompareVolumeFiles
        ListSnapshotFiles ReadSnapshotPath ImportVolumeSnapshot GenerateAccessToken ListAccessTokens RevokeAccessToken
        PutApp DeleteApp ApplyApp RollbackApp GetAppContent PullAppImages ReadLogs PutDomain DeleteDomain CheckDomain
        PutProxyConfig DeleteProxyConfig
        SyncApp ApproveAppCommit
        RestoreApp UpdateApp UndoAppUpdate CancelAppUpdate
        PutBucket DeleteBucket IssueBucketKey RevokeBucketKey RequestBucketSnapshot GetStepLogs
        Infer StopWorkloads StartWorkloads PauseWorkloads GetLastLines ListProcesses
        StartWorkflowRun CancelWorkflowRun RerunWorkflowRun DeleteWorkflowRun ResolveIncident SetWorkflowRunVariables
        MigrateWorkflowRun
        MoveWorkflowRun PollTasks RenewTask CompleteTask FailTask PutWorkflow DeleteWorkflow
        PauseWorkflow ResumeWorkflow CreateBackfill CancelBackfill PublishMessage CorrelateMessage
        CallWebhook PutPool DeletePool PutArtifact GetArtifact DeleteArtifacts OfferArtifacts ListBatchObjects
    """,
    "admin": "PutPolicy DeletePolicy ListAuditRecords GetSecretAuditLog",
    "viewer*": """
        GetNode ListNodes WatchNodes GetPath Ping DiagnoseNetwork Simulate ListImages GetStorageStatus ListReleases
        GetOffsiteStatus GetNodeUsageHistory GetDiskUse GetUpgrade ListNotificationChannels GetAlertStatus
    """,
    "operator*": "ImportImage PullImage PruneImages FreeCaches StartScrub StartCollection CreateSilence DeleteSilence",
    "admin*": """
        ListTokens RevokeToken UpdateNode RemoveNode ListUsers RevokeUser RemoveCoordinator PromoteCoordinator
        TransferLeadership RotateMasterKey GetMasterKeyInfo MigrateMasterKey GetAuthorityStatus ExportAuditLog
        PutHostGrant DeleteHostGrant PutQuota DeleteQuota ResumeCollection SetLogArchive
        ReadBackOffsiteTarget
        DeleteOffsiteTarget UploadRelease DownloadRelease PlanUpgrade StartUpgrade CancelUpgrade CreateToken
        PutNotificationChannel DeleteNotificationChannel TestNotificationChannel PutDefaultProtection
        PutAcme DeleteAcme
        ListPeople RemovePerson ReadmitPerson AcceptOlderNode
    """,
    "admin* certificate": """
        PutUser AddCoordinator Backup RotateAuthority FinishAuthorityRotation AbortAuthorityRotation
        ResetAuditLog PutRecoveryKey PutOffsiteTarget InvitePerson GetMove ResetSecondFactor RequireSecondFactor
    """,
    "user": """
        WhoAmI CanI GetLogArchive ListApiTokens RevokeApiToken EndConsoleSessions GetStatus ServerReflectionInfo
        AddAccessDevice ListAccessDevices RevokeAccessDevice GetProtection GetProfile ListCredentials RevokeCredential
        GetAcme
    """,
    "user certificate": """
        RenewUserCertificate CreateApiToken SetPassword AuthorizeSiteLogin EnableSecondFactor ReplaceRecoveryCodes
        DisableSecondFactor
    """,
    "user node": "ListCoordinators Check Watch",
    "node": """
        ConnectStorage PollRepair FinishRepair GetChunkDigests CompareChunks ReportChunks
        Connect Channel RenewCertificate FetchBlob ReachReplica GetPullCredentials GetSecretData IssueReplicaToken
        GetSecretRevisions ReadRelease
        ListHeldImages GetImportedImage GetStepCheckpoint SaveStepCheckpoint UseReplicaArtifact ExchangeItems
        ReachVolumeCopy StartSiteLogin FinishSiteLogin CheckSiteSession EndSiteSession ReachConsole
        OpenVolumeTask ReportVolumeTask GetStepInput ReportStepResult SaveStepLogs SaveLastLines
        ResolveAccessKey OpenBucket ListS3Buckets CreateS3Bucket ConfigureS3Bucket DeleteS3Bucket GetCorsRules
        GetObject ListExtents PutObject TagObject DeleteObjects ListObjects CreateUpload PutPart ListParts ListUploads
        CompleteUpload AbortUpload BeginBucketSnapshot ReportBucketSnapshot AppendLogs
    """,
    "worker": "PollBuiltinTasks GetBuiltinTaskSecrets RenewBuiltinTask SettleBuiltinTask",
    "follower": "WaitForGitWork GetGitSecrets GetGitDeployment ReportGitProgress ApplyGitCommit ImportBuiltImage",
    "coordinator": """
        FetchIdentity AddLearner Observe RelayChannel Supersede CopyRelease CopyUsageHistory UseLocalArtifact
        Bequeath
    """,
    "secret-token": "ValidateAccessToken GetSecretValue",
    "anyone": """
        GetTrustBundle ReissueCertificate StartDeviceLogin PollDeviceLogin StartBrowserLogin FinishBrowserLogin
        ExchangeCiToken NotifyAppPush CallPublicWebhook InspectLogin AcceptInvitation LogInWithPassword
        InspectApprovalLink DecideByApprovalLink
    """,
}
NEEDS = {name: set(needs.split()) for needs, names in EXPECTED.items() for name in names.split()}
# An empty request starts a CA rotation, which must not affect the other calls.
PATHS = sorted(METHODS, key=lambda path: path.endswith("/RotateAuthority"))
ROLES = ("tasks", "viewer", "operator", "admin")
INCLUDES = {role: set(ROLES[: rank + 1]) for rank, role in enumerate(ROLES)}
DENIALS = {"NotForThisCaller", "RoleRequired", "CertificateRequired"}
OWN, FOREIGN = "own", "foreign"


@dataclass(frozen=True)
class Caller:
    credential: str  # certificate, token, node, secret-token, none
    role: str = ""
    where: str = ""

    def expects(self, name: str, namespace: str) -> str:
        needs = NEEDS[name]
        if "anyone" in needs:
            return "allowed"
        if self.credential == "none":
            return "unauthenticated"
        if "certificate" in needs and self.credential != "certificate":
            return "denied"
        has = {"user"} if self.role else {self.credential}
        if self.where in (namespace, "*"):
            has |= INCLUDES[self.role]
        if self.where == "*":
            has |= {f"{role}*" for role in INCLUDES[self.role]}
        return "allowed" if has & needs else "denied"


def _name(path: str) -> str:
    return path.rpartition("/")[2]


def _set_namespace(message: Any, namespace: str) -> None:
    fields = message.DESCRIPTOR.fields_by_name
    if "namespace" in fields:
        message.namespace = namespace
    for name in set(fields) & {"metadata", "options", "start", "workloads"}:
        part = getattr(message, name)
        if fields[name].message_type is not None:  # `start` is also the offset of a range
            _set_namespace(part.add() if fields[name].is_repeated else part, namespace)


async def _outcome(channel: grpc.aio.Channel, path: str, namespace: str, metadata: Any) -> str:
    """The request has only a namespace, so most handlers refuse it as invalid: it has passed authorization then."""
    rpc = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
    request = GetMessageClass(rpc.input_type)()
    _set_namespace(request, namespace)
    if rpc.name == "CreateToken":
        request.ttl_ms = 60_000  # the default needs a certificate
    if rpc.name == "WatchEvents":
        request.from_index = 1  # it would be silent otherwise
    call = channel.unary_stream(path)(request.SerializeToString(), metadata=metadata, timeout=60)
    try:
        await call.read()
    except grpc.aio.AioRpcError as failure:
        error, status = error_from_rpc(failure), failure.code()
        if error.reason in DENIALS:
            return "denied"
        if error.reason == "CertificateMissing":
            return "unauthenticated"
        if status is grpc.StatusCode.DEADLINE_EXCEEDED or (status is grpc.StatusCode.UNAVAILABLE and not error.reason):
            return f"no answer: {error}"
        if status is grpc.StatusCode.UNAUTHENTICATED and "anyone" not in NEEDS[rpc.name]:
            return f"credential refused: {error.reason}"
    finally:
        call.cancel()
    return "allowed"


async def _secret_token(c: RunningCoordinator) -> str:
    async with c.channel() as channel:
        secrets = secret_pb2_grpc.SecretServiceStub(channel)
        secret = {"metadata": {"name": "db", "namespace": OWN}, "data": {"key": b"value"}, "audiences": ["ci"]}
        await secrets.CreateSecret(secret_pb2.CreateSecretRequest(**secret))
        request = secret_pb2.GenerateAccessTokenRequest(namespace=OWN, name="db", audience="ci")
        return str((await secrets.GenerateAccessToken(request)).token)


async def _mismatches(c: RunningCoordinator, caller: Caller) -> list[str]:
    metadata: Any = ()
    if caller.credential == "certificate":
        name = f"{caller.role}-{caller.where.replace('*', 'all')}"
        credentials = await c.user(name, (Role[caller.role.upper()], caller.where))
    elif caller.credential == "token":  # of the cluster's admin, so only the token's own scope limits it
        token = await c.api_token((Role[caller.role.upper()], caller.where))
        credentials, metadata = c.bearer(), (("authorization", f"Bearer {token}"),)
    elif caller.credential == "secret-token":
        credentials = c.bearer(await _secret_token(c))
    else:
        credentials = await c.node("n1") if caller.credential == "node" else c.bearer()
    wrong = []
    async with c.channel(credentials) as channel:
        can_i = auth_pb2_grpc.AccessServiceStub(channel).CanI
        for path, namespace in product(PATHS, (OWN, FOREIGN) if caller.role else (OWN,)):
            expected = caller.expects(_name(path), namespace)
            if (found := await _outcome(channel, path, namespace, metadata)) != expected:
                wrong.append(f"{caller}: {path} in {namespace}: {found}, not {expected}")
            if caller.credential == "token" and namespace == OWN and path.startswith("/cloudless."):
                answer = await can_i(auth_pb2.CanIRequest(method=_name(path), namespace=OWN), metadata=metadata)
                if answer.allowed != (expected == "allowed"):
                    wrong.append(f"{caller}: can-i {path} says {answer.allowed}")
    return wrong


def test_the_expectations_list_each_rpc_once() -> None:
    listed = [name for names in EXPECTED.values() for name in names.split()]
    assert sorted(listed) == sorted({_name(path) for path in METHODS})


@pytest.mark.timeout(900)
async def test_every_rpc_admits_exactly_the_expected_callers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failure_limit, "BURST", 10_000)
    callers = [Caller(*each) for each in product(("certificate", "token"), INCLUDES, (OWN, "*"))]
    callers += map(Caller, ("node", "secret-token", "none"))
    rotates = Caller("certificate", "admin", "*")
    async with running_coordinator(tmp_path) as c:
        for namespace in (OWN, FOREIGN):
            await c.put_workload("web", namespace=namespace, replicas=0)
        found = await asyncio.gather(*(_mismatches(c, each) for each in callers if each != rotates))
        found.append(await _mismatches(c, rotates))
    assert [line for lines in found for line in lines] == []
