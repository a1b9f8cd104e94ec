"""Declares each setting once, as a dataclass field with its description and unit.

Flags, environment variables and the example files under `config/` derive from the declaration. The order of precedence
is flag, environment, file, default. `listen.api` is `--listen-api`, `CLOUDLESS_LISTEN_API` and, in the YAML file,
`listen: {api: ...}`. Fields that end in `_ms` take durations (`24h`, `1m30s`), `_bytes` sizes (`64Mi`) and `_millis`
CPUs (`1500m`); the setting's name omits that suffix. Lists are comma-separated. Relative paths are resolved against the
working directory. `load` validates every value (`cloudless.config.kinds`).

`coordinator`, `agent` and `observe` hold the settings; `fields`, `values`, `files` and `loading` implement them.

May import: `core`, `yamlfile`, `kinds`, `errors` and `build`.
"""

from cloudless.config.agent import (
    AgentConfig,
    AgentMetricsConfig,
    MeshConfig,
    OwnerConfig,
    OwnerTermsConfig,
    PressureConfig,
    RegistriesConfig,
    RuntimeConfig,
)
from cloudless.config.coordinator import (
    AuditConfig,
    BackupConfig,
    BackupS3Config,
    CoordinatorConfig,
    EtcdConfig,
    IdentityConfig,
    MasterKeyConfig,
    NetworkConfig,
    RaftConfig,
    SchedulerConfig,
    SessionConfig,
    StoreConfig,
)
from cloudless.config.fields import leaves
from cloudless.config.files import example
from cloudless.config.loading import build, from_environment, load, overlaid
from cloudless.config.observe import CtlConfig, LogConfig, MetricsConfig, TracingConfig

__all__ = [
    "AgentConfig",
    "AgentMetricsConfig",
    "AuditConfig",
    "BackupConfig",
    "BackupS3Config",
    "CoordinatorConfig",
    "CtlConfig",
    "EtcdConfig",
    "IdentityConfig",
    "LogConfig",
    "MasterKeyConfig",
    "MeshConfig",
    "MetricsConfig",
    "NetworkConfig",
    "OwnerConfig",
    "OwnerTermsConfig",
    "PressureConfig",
    "RaftConfig",
    "RegistriesConfig",
    "RuntimeConfig",
    "SchedulerConfig",
    "SessionConfig",
    "StoreConfig",
    "TracingConfig",
    "build",
    "example",
    "from_environment",
    "leaves",
    "load",
    "overlaid",
]
