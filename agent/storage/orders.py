"""Defines the agent's messages to its storage process, as JSON lines on standard input: `Setup` once, then `Orders` on
change, `METRICS` or a `Call`. The process writes a `Report` for each of the last two, one when it has loaded, and one
before it exits because it is idle or has failed. It also stops at the end of its input.

A new field needs a default: after an upgrade in place, the running agent starts the new version's process.
"""

from typing import Final

import msgspec

from cloudless.agent.storage.maintenance import Schedule
from cloudless.identity.credentials import Credentials

METRICS: Final = b"metrics\n"
LINE_BYTES_MAX: Final = 16 * 2**20


class HolderState(msgspec.Struct, frozen=True):
    """Holds a holder's sizes and schedule, which spare the next process a walk through all chunk files."""

    disk_id: str
    sizes: list[int]  # by subdirectory
    trash_sizes: dict[int, int]  # by hour
    full: bool
    schedule: Schedule


class Handover(msgspec.Struct, frozen=True):
    """Holds the state that goes from an idle process to the agent's standby, and from there to the next process."""

    report: bytes  # the last `ConnectStorageRequest`
    view: bytes  # a `ConnectStorageResponse` with the whole map
    capacity_bytes: int  # this and the next are from the `Orders` on which the report rests
    s3_endpoints: tuple[str, ...]
    holder: HolderState | None
    gateway_pem: bytes = b""  # `GatewayTls.pem`

    def __repr__(self) -> str:
        return "Handover()"  # hides the key


class Setup(msgspec.Struct, frozen=True):
    """Holds the process's fixed settings. Sockets are inherited file descriptors that are already listening; -1:
    none."""

    agent_pid: int
    data_dir: str
    log_level: str
    log_format: str
    machine: str
    reserve_bytes: int
    memory_limit_bytes: int
    chunk_socket: int  # only on a holder
    https_socket: int  # only on a gateway node
    http_sockets: tuple[int, ...]
    certificate_file: str
    key_file: str
    idle_timeout_ms: int = 0  # 0: it never stops
    device_memory_bytes: int = 0  # 0: unknown
    handover: Handover | None = None
    chunk_connections: tuple[int, ...] = ()  # accepted by the agent, and unread


class Orders(msgspec.Struct, frozen=True, tag=True):
    key_pem: bytes
    chain_pem: bytes
    bundle_pem: bytes
    coordinators: tuple[str, ...]  # starts with the coordinator of the agent's session
    capacity_bytes: int
    resting: str  # see `interfaces.Terms`
    addresses: tuple[str, ...]  # host:port of the chunk server
    s3_endpoints: tuple[str, ...]
    avoided: tuple[str, ...]  # overlay addresses of the nodes that are reachable only through a coordinator

    def credentials(self) -> Credentials:
        return Credentials.from_pem(key_pem=self.key_pem, chain_pem=self.chain_pem, bundle_pem=self.bundle_pem)

    def __repr__(self) -> str:
        return "Orders()"  # hides the key


class Call(msgspec.Struct, frozen=True, tag=True):
    """Carries a coordinator's `ChunkCall`."""

    number: int
    request: bytes


class Report(msgspec.Struct, frozen=True, omit_defaults=True):
    metrics: str | None = None
    loaded: bool = False  # it is about to open its session
    handover: Handover | None = None  # it exits because it is idle
    failure: str = ""  # why the process exits
    number: int = 0  # of the call that this answers
    answer: bytes = b""  # a `ChunkAnswer`
    error: tuple[str, str, str, str] | None = None  # the call's: code, message, reason and remedy


def line(message: Setup | Orders | Call | Report) -> bytes:
    return msgspec.json.encode(message) + b"\n"
