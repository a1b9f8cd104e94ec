"""A local fabric with an object store, as a test fixture. It needs neither containers nor root."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import boto3
import botocore.config
import botocore.session
import grpc

from cloudless import contexts
from cloudless.agent.storage import listeners
from cloudless.api.v1 import bucket_pb2, bucket_pb2_grpc
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.identity.channel import error_from_rpc, open_sync_channel
from cloudless.testing.fabric import running_fabric

REGION = "us-east-1"
_START_TIMEOUT_S = 120


@dataclass(frozen=True)
class AccessKey:
    id: str
    secret: str


class StorageFabric:
    """Nodes n1 to nN hold chunks, and n1 is also the gateway. `key` may create and use any bucket of the namespace
    `default`. The URLs stay valid when a node is restarted."""

    def __init__(self, local: LocalFabric, plans: Sequence[AgentPlan]) -> None:
        self.local = local
        self.plans = {plan.name: plan for plan in plans}
        self.ca_file = local.directory / "ca.pem"
        self.ca_file.write_bytes(self._credentials().bundle_pem)
        self.key: AccessKey = local.wait_for(self.issue_key, what="an access key", retry=(CloudlessError,))
        self.wait_online(*self.plans)

    @property
    def http_url(self) -> str:
        return f"http://127.0.0.1:{self.port('n1', listeners.LOOPBACK)}"

    @property
    def https_url(self) -> str:
        """For buckets in host names, replace the address by `localhost`."""
        return f"https://127.0.0.1:{self.port('n1', listeners.HTTPS)}"

    def port(self, node: str, role: str) -> int:
        return listeners.remembered_ports(self.data_dir(node))[role]

    def data_dir(self, node: str) -> Path:
        return self.local.directory / "agents" / node

    def chunk_files(self, node: str) -> list[Path]:
        """Without the trash. The chunk begins at byte 16 of its file."""
        return sorted((self.data_dir(node) / "chunks").glob("??/*"))

    def issue_key(
        self, bucket: str = "", *, namespace: str = "default", read_only: bool = False, name: str = ""
    ) -> AccessKey:
        """For one bucket, or else for all of the namespace."""
        request = bucket_pb2.IssueBucketKeyRequest(
            namespace=namespace, bucket=bucket, all_buckets=not bucket, read_only=read_only, name=name
        )
        with open_sync_channel(self.local.address(self.local.leader()), self._credentials()) as channel:
            try:
                stub = bucket_pb2_grpc.BucketServiceStub(channel)  # type: ignore[no-untyped-call]
                answer = stub.IssueBucketKey(request, timeout=60)
            except grpc.RpcError as error:
                raise error_from_rpc(error) from None
        return AccessKey(answer.key.id, answer.secret_access_key)

    def client(self, *, https: bool = False, key: AccessKey | None = None, **options: Any) -> Any:
        """A boto3 client that reads nothing from the environment or from ~/.aws. `options` are botocore's Config."""
        key = key or self.key
        files = dict.fromkeys(("config_file", "credentials_file"), (None, None, os.devnull, None))
        session = botocore.session.Session(session_vars={**files, "profile": (None, None, None, None)})
        options = {"proxies": {}, "read_timeout": 120, "retries": {"mode": "standard", "max_attempts": 8}, **options}
        return boto3.Session(key.id, key.secret, region_name=REGION, botocore_session=session).client(
            "s3",
            endpoint_url=self.https_url if https else self.http_url,
            verify=str(self.ca_file),
            config=botocore.config.Config(**options),
        )

    def environment(self, *, https: bool = False, key: AccessKey | None = None) -> dict[str, str]:
        """The variables for other S3 clients."""
        key = key or self.key
        return {
            "AWS_ACCESS_KEY_ID": key.id,
            "AWS_SECRET_ACCESS_KEY": key.secret,
            "AWS_ENDPOINT_URL": self.https_url if https else self.http_url,
            "AWS_REGION": REGION,
            "AWS_CA_BUNDLE": str(self.ca_file),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }

    def metrics(self, node: str) -> dict[str, float]:
        """Of the agent and its storage process, by name with labels."""
        address = json.loads((self.data_dir(node) / "listen.json").read_text())["metrics"]
        connection = HTTPConnection(address, timeout=60)
        try:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        finally:
            connection.close()
        return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if not line.startswith("#")}

    def storage_pid(self, node: str) -> int:
        """Of the node's latest storage process."""
        lines = self.local.log_file(f"agent-{node}").read_text().splitlines()
        return int(json.loads([line for line in lines if '"storage.process_started"' in line][-1])["pid"])

    def wait_online(self, *nodes: str) -> None:
        """Until these nodes have a storage session, the gateway sees them as online, and it has its certificate."""

        def online() -> bool:
            gateway = self.metrics("n1")
            return (
                all(self.metrics(node).get("cloudless_storage_session_connected") for node in nodes)
                and gateway.get("cloudless_storage_map_holders_online", 0) >= len(running)
                and gateway.get("cloudless_storage_gateway_certificate_expiry_timestamp_seconds", 0) > 0
            )

        running = [name for name in self.plans if self.local.alive(f"agent-{name}")]
        self.local.wait_for(online, what="the storage processes", timeout_s=_START_TIMEOUT_S, retry=(OSError,))

    def kill_node(self, node: str) -> None:
        """SIGKILL for the agent, which takes its storage process with it."""
        self.local.kill(f"agent-{node}")

    def start_node(self, node: str) -> None:
        self.local.start_agent(self.plans[node])
        self.wait_online(node)

    def _credentials(self) -> Any:
        return contexts.load(self.local.context_file).get().credentials()


@contextmanager
def storage_fabric(
    directory: Path,
    *,
    tag: str,
    holders: int = 3,
    subnet_prefix: str = "",
    coordinators: int = 1,
    coordinator_settings: dict[str, str] | None = None,
    agent_settings: dict[str, str] | None = None,
    programs: Path | None = None,
) -> Iterator[StorageFabric]:
    """Ready for S3 requests. `agent_settings` are flags, such as {"owner-object-disk": "64Mi"}."""
    plans = [
        AgentPlan(
            name=f"n{index}",
            index=index,
            zone=f"z{index}",
            runtimes=("process",),
            settings={"device-class": "server", **(agent_settings or {})},
            labels={GATEWAY_LABEL: "true"} if index == 1 else {},
        )
        for index in range(1, holders + 1)
    ]
    with running_fabric(
        directory,
        tag=tag,
        agents=plans,
        subnet_prefix=subnet_prefix,
        with_containerd=False,
        coordinators=coordinators,
        coordinator_settings=coordinator_settings,
        in_process_ctl=True,
        programs=programs,
    ) as local:
        yield StorageFabric(local, plans)
