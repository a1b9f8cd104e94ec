"""What every coordinator with the default engine loads while it starts."""

import cloudless.coordinator.controllers.workloads
import cloudless.coordinator.raft.engine
import cloudless.coordinator.raft.network.transport
import cloudless.testing.preloaded.store  # noqa: F401
from cloudless.build import version

version()
