"""What most agents of tests load while they start."""

import cloudless.agent.network.services
import cloudless.agent.overlay.service
import cloudless.agent.proxy.node
import cloudless.agent.runtime.containerd.runtime
import cloudless.agent.runtime.process.runtime
import cloudless.agent.subsystems.channels
import cloudless.agent.subsystems.logs
import cloudless.agent.subsystems.steps
import cloudless.agent.subsystems.volumes
import cloudless.agent.supervisor.eviction
import cloudless.agent.supervisor.storage_limits
import cloudless.identity.enrollment
import cloudless.identity.renewal  # noqa: F401
from cloudless.build import version

version()
