"""Checks lease expiry: compares each running container with its agent's last coordinator contact, in simulated time."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cloudless.agent.core.leases import Lease
from cloudless.core.batch import is_batch
from cloudless.core.nodes.leases import LEASE_MS_MIN, lease_ms

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.world import World

# The time from a lease's expiry until the container must be gone: the agent's timer, its hold, and the longest grace
# period.
SLACK_S: Final = 4.0


@dataclass(slots=True)
class _Word:
    """An agent's last signed assignment: when it arrived, and how far ahead the signing coordinator's clock was."""

    at_s: float
    ahead_ms: int = 0
    uncertain_ms: int = 0  # the error that agent restarts may have added


class LeaseChecker:
    """Checks that a replica stops within its lease plus `SLACK_S` after its agent's last signed assignment.

    Agents that are dead, stalled or just started are exempt, because they cannot stop anything. Clocks can extend the
    limit in two ways (see agent.core.leases):

    - A restarted agent continues from its saved time, which may come from another coordinator's clock. This adds the
      skew between the fabric's clocks.
    - A device that lost its wall clock in a reboot counts from that reboot.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._words: dict[str, _Word] = {}
        self._boots: dict[str, int] = {}

    def heard(self, agent: SimAgent, lease: Lease | None) -> None:
        now_ms = agent.clock.EPOCH_MS + self._world.profile.begins_ms + round(self._world.loop.time() * 1000)
        ahead_ms = lease.issued_at_ms - now_ms if lease is not None else 0
        self._words[agent.name] = _Word(self._world.loop.time(), ahead_ms)

    def began(self, agent: SimAgent) -> None:
        """Called when the agent starts."""
        rebooted = self._boots.get(agent.name, agent.boots) != agent.boots
        self._boots[agent.name] = agent.boots
        word = self._words.get(agent.name)
        if word is None:
            return
        skews = [host.clock.skew_ms for host in (*self._world.coordinators.values(), agent)]
        word.uncertain_ms += max(skews) - min(skews) + self._world.profile.jumps_ms
        if rebooted and agent.clock.skew_ms - self._world.profile.begins_ms < word.ahead_ms:
            word.at_s, word.uncertain_ms = self._world.loop.time(), 0

    def look(self) -> None:
        """Called periodically."""
        for agent in self._world.devices():
            self._look_at(agent)
            self._of_owner(agent)
            self._of_batch_work(agent)

    def _of_owner(self, agent: SimAgent) -> None:
        """Checks that replicas stop within `SLACK_S` once the owner allows none."""
        now_s, process, since_s = self._world.loop.time(), agent.process, agent.evicting_since_s
        if process is None or process.frozen or since_s is None or now_s - max(since_s, agent.awake_since_s) < SLACK_S:
            return
        running = list(agent.running())
        assert not running, f"{agent.name} runs {running}, and its owner wants it to run nothing"

    def _of_batch_work(self, agent: SimAgent) -> None:
        """Checks that batch work is frozen within `SLACK_S` once the owner's terms demand that."""
        now_s, process, since_s = self._world.loop.time(), agent.process, agent.freezing_since_s
        if process is None or process.frozen or since_s is None or now_s - max(since_s, agent.awake_since_s) < SLACK_S:
            return
        for replica_id in agent.running():
            assignment = agent.supervisor.assignment(replica_id) if agent.supervisor else None
            if assignment is not None and not assignment.stopping:
                assert not is_batch(assignment.spec, assignment.labels), f"{agent.name} has not frozen {replica_id}"

    def _look_at(self, agent: SimAgent) -> None:
        now_s = self._world.loop.time()
        word = self._words.get(agent.name)
        process, supervisor = agent.process, agent.supervisor
        if word is None or process is None or process.frozen or supervisor is None:
            return
        if now_s - agent.awake_since_s < SLACK_S:
            return
        age_ms = (now_s - SLACK_S - word.at_s) * 1000 - word.uncertain_ms
        if age_ms < LEASE_MS_MIN:
            return
        for replica_id in agent.running():
            assignment = supervisor.assignment(replica_id)
            if assignment is None or assignment.stopping or age_ms < lease_ms(assignment.spec):
                continue
            raise AssertionError(
                f"{agent.name} runs {replica_id} {now_s - word.at_s:.1f} s after a coordinator's last word, and "
                f"its lease is {lease_ms(assignment.spec) // 1000} s"
            )
