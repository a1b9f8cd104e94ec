"""Records the fabric's observable history: the log, the leaders, and the messages to and from agents.

Each event is checked when it happens. A failed check is recorded as a failure of the run (`World.failures`), because
the callers are simulated processes that must not handle it as their own error.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import permutations
from typing import TYPE_CHECKING, Any, Final

from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, snapshot
from cloudless.coordinator.wal.record import LogEntry, is_internal
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.core.model import Assignment, Event, NodeState
from cloudless.core.quick import quick_frozen
from cloudless.testing.sim import checks
from cloudless.testing.sim.gpus import AssignmentCheck
from cloudless.testing.sim.lifecycle import Lifecycle, is_deletion
from cloudless.testing.sim.run_checks import RunChecks

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.coordinators import SimCoordinator
    from cloudless.testing.sim.world import World

GIVEN_UP: Final = (NodeState.UNREACHABLE, NodeState.LOST)
LATE_MS_MAX: Final = 1_500  # a session with a later heartbeat counts as unhealthy
# A broken session may reconnect within one heartbeat interval, or two if there are several coordinators. The checks run
# every half second.
GAP_S_MAX: Final = 0.4
GAP_S_MAX_OF_SEVERAL: Final = 1.4
# A healthy node may be marked unready only on evidence from before it recovered, which takes a moment to commit.
UNREACHABLE_GRACE_S: Final = 6.0
LOST_GRACE_S: Final = 4.0
# The time for two coordinators to exchange observations again after a partition: an old subscription times out after 5
# s, and the next one starts at most 2 s later.
OBSERVED_AGAIN_S: Final = 8.0
# The time to reject a duplicate device once its coordinator hears of the original. The original sends a message more
# than one heartbeat interval after the duplicate connected, which takes up to two intervals. Relaying it takes one
# more.
REFUSED_AGAIN_S: Final = 4.0
THOROUGHLY_EVERY: Final = 8  # entries between full validations of the state, which are slow

EventKey = tuple[int, int]


class Ledger:
    def __init__(self, world: World) -> None:
        self._world = world
        self._gap_s = GAP_S_MAX if world.profile.coordinators == 1 else GAP_S_MAX_OF_SEVERAL
        self.history = checks.History()
        self.entries: dict[int, tuple[int, bytes]] = {}  # index -> term, data
        self.states: dict[int, State] = {}
        self.last_index = 0
        self.restored = False  # after a restore the log is a different one, which only `restores` checks
        self.events: list[EventKey] = []  # all events so far, in order
        self.counts: Counter[str] = Counter()  # statistics for the report
        self._plans: dict[bytes, int] = {}  # the term of each plan that the leader's loops proposed
        self._leaders: dict[int, str] = {}
        self._revisions: dict[str, int] = {}  # the newest assignments that each agent accepted
        self._placed: dict[str, dict[str, None]] = {}  # the nodes that each replica was ever assigned to
        self._fresh_entries = 0
        self._expected = (-1, "")
        self._hashes: dict[int, tuple[State, str]] = {}
        self._check_gpus = AssignmentCheck()
        self._lifecycle = Lifecycle(self.counts, self._pressed)
        self._runs = RunChecks()
        self._holders: dict[str, list[str]] = {}  # the coordinators that each agent was last connected to
        self._apart_until_s: dict[tuple[str, str], float] = {}  # when a coordinator was last cut off from another
        # when it last lacked the other's observations as a result
        self._blind_until_s: dict[tuple[str, str], float] = {}
        self._known: dict[str, _Spell] = {}  # nodes whose coordinator reports to the leader
        self._connected: dict[str, _Spell] = {}  # nodes whose coordinator is in the majority

    def _pressed(self, node_id: str) -> bool:
        return any(agent.identity == node_id and bool(agent.pressure) for agent in self._world.devices())

    # The log

    def leads(self, name: str, term: int, leading: bool) -> None:
        if leading and not self.restored:
            self._world.note(f"{name} leads in term {term}")
            self.counts["terms"] += 1
            with self._world.checking():
                assert self._leaders.setdefault(term, name) == name, f"{name} and {self._leaders[term]} lead in {term}"

    def plans(self, data: bytes, term: int) -> None:
        self._plans[data] = term

    def applied(self, name: str, entry: LogEntry, host: Any) -> None:
        if self.restored:
            self.last_index, self.states[entry.index] = entry.index, host.snapshot.state
            if not is_internal(entry.data):
                command, now = log_entry.decode(entry.data).command, host.snapshot.state
                self._world.note(f"{entry.index}: {type(command).__name__} {_words(command)}")
                self._world.volumes.entry(entry.index, command, now, now)
            return
        with self._world.checking():
            known = self.entries.get(entry.index)
            if known is not None:
                assert known == (entry.term, entry.data), f"{name} applied another entry {entry.index} than others"
                self.recovered(name, host.snapshot)
                return
            assert entry.index == self.last_index + 1 or not self.last_index, f"entry {entry.index} was left out"
            self.entries[entry.index] = (entry.term, entry.data)
            self.last_index = entry.index
            before = self.states.get(entry.index - 1)
            state: State = host.snapshot.state
            self.states[entry.index] = state
            self.history.add(round(self._world.loop.time(), 6), entry.index, entry.term)
            if not is_internal(entry.data):
                self._fresh(entry, before, state)

    def expect(self, index: int) -> None:
        """Requires the same state from any coordinator that reaches this index again."""
        self._expected = (index, self.hash_of(self.states[index]))

    def hash_of(self, state: State) -> str:
        """Caches `snapshot.state_hash`, which is polled while a run converges."""
        known = self._hashes.get(id(state))
        if known is None:
            # keep the state alive, so that its id is not reused
            known = self._hashes[id(state)] = (state, snapshot.state_hash(state))
        return known[1]

    def recovered(self, name: str, found: Any) -> None:
        """Called when a coordinator has recovered this state, from its disk or by applying known entries."""
        with self._world.checking():
            index, expected = self._expected
            if found.index == index:
                self.counts["states recovered"] += 1
                same = self.hash_of(found.state) == expected
                assert same, f"the log gives {name} another state at entry {index} than the coordinators held"

    def _fresh(self, entry: LogEntry, before: State | None, state: State) -> None:
        """Checks an entry when it is first applied."""
        command = log_entry.decode(entry.data).command
        kind = type(command).__name__
        self.counts[kind] += 1
        judged = isinstance(command, commands.ReportNode) and command.state in GIVEN_UP
        if judged or (isinstance(command, commands.ApplyPlan) and not is_deletion(command)):
            term = self._plans.get(entry.data)
            assert term is not None, f"entry {entry.index} ({kind}) was proposed without a term"
            assert term == entry.term, f"entry {entry.index} ({kind}) was planned in term {term}, not {entry.term}"
        if isinstance(command, commands.RemoveNode) and state is not before:
            self._world.removal_checker.removed(command.node_id)
        if isinstance(command, commands.ReportNode) and judged and state is not before:
            self.counts[f"judged {command.state}"] += 1
            self._judged(command)
        fresh: list[Event] = []
        for event in state.events.newest_first():
            if event.index < entry.index:
                break
            fresh.append(event)
        keys = [(event.index, event.sequence) for event in reversed(fresh)]
        assert keys == sorted(set(keys)), f"events of entry {entry.index} are numbered {keys}"
        self.events += keys
        if state is not before:
            self._world.note(f"{entry.index}: {kind} {_words(command)}")
            assert before is not None, f"nobody has the state before entry {entry.index}"
            if isinstance(command, commands.ApplyPlan):
                for planned in command.replicas:
                    replica = state.replicas.get(planned.replica_id)
                    if replica is not None and replica.node_id:
                        self._placed.setdefault(replica.id, {})[replica.node_id] = None
                self.counts["plans that roll back"] += command.roll_back
            checks.always(state, thoroughly=not self._fresh_entries % THOROUGHLY_EVERY)
            self._fresh_entries += 1
            planned_on = before
            if isinstance(command, commands.ApplyPlan):
                planned_on = self.states.get(command.planned_at_index, before)
            if self._world.profile.volumes:
                self._world.volumes.entry(entry.index, command, before, state)
            if self._world.profile.gpus:
                self._check_gpus(state)
            self._lifecycle.check(command, planned_on, before, state)
            self._runs.check(command, planned_on, before, state)

    # Nodes

    def look(self) -> None:
        """Called periodically. Checks for duplicate replicas, and records the connected nodes that the leader must know
        of."""
        if self.restored:  # a replica that was pending in the backup runs twice until its first node connects
            return
        world = self._world
        with world.checking():
            checks.no_second_copy(world)
        now_s = world.loop.time()
        majority = world.majority()
        leader = world.leader()
        if leader is not None and leader.name not in majority:
            leader = None
        self._look_at_observers()
        for agent in world.agents:
            known = False
            holders: list[str] = []
            others: list[tuple[str, str]] = []
            for name in majority:
                hub = world.coordinators[name].hub
                session = hub._sessions.get(agent.identity) if hub is not None else None
                if session is None or not agent.responsive:
                    continue
                if session.instance_id != f"{agent.process}":
                    others.append((name, session.instance_id))
                    continue
                age_ms = world.coordinators[name].clock.monotonic_ms() - session.heard_at_ms
                late = age_ms > session.interval_ms + LATE_MS_MAX
                if late or not world.both_ways(agent.name, name) or world.network.quality.loss:
                    continue
                holders.append(name)
                known = known or (leader is not None and self._can_tell(name, leader.name, now_s))
            if holders:
                self._connected[agent.identity] = self._lasting(self._connected.get(agent.identity), now_s)
                self._holders[agent.identity] = holders
            if known:
                self._known[agent.identity] = self._lasting(self._known.get(agent.identity), now_s)
            for name, instance_id in others:
                self._taken(agent, name, instance_id)

    def _can_tell(self, holder: str, leader: str, now_s: float) -> bool:
        """Whether the leader must know of the holder's agents. After a partition it first has to subscribe again."""
        if holder == leader:
            return True
        return self._world.linked(holder, leader) and self._blind_until_s[leader, holder] < now_s

    def _look_at_observers(self) -> None:
        """Records which coordinators have a valid reason to lack another's observations: one of them was down or
        stalled, or they were partitioned. The gap may last until a subscription from that period times out."""
        world, now_s = self._world, self._world.loop.time()
        for one, other in permutations(world.coordinators.values(), 2):
            pair = (one.name, other.name)
            woke_s = max(one.awake_since_s, other.awake_since_s)
            if not (one.responsive and other.responsive and world.both_ways(*pair)):
                self._apart_until_s[pair] = now_s
            excused = now_s - max(woke_s, self._apart_until_s.get(pair, 0.0)) < OBSERVED_AGAIN_S
            blind_until_s = now_s if excused and not _hears(one, other.name) else woke_s
            self._blind_until_s[pair] = max(blind_until_s, self._blind_until_s.get(pair, 0.0))

    def _taken(self, agent: SimAgent, name: str, instance_id: str) -> None:
        """Called when another process holds a node's session. A duplicate must never displace a device that stayed
        connected.

        A coordinator that has no recent observations from the original's coordinator may admit the duplicate. It must
        reject it once the observations arrive.
        """
        twin = self._world.twins.get(agent.identity)
        if twin is None or f"{twin.process}" != instance_id:
            return
        self.counts["identities taken"] += 1
        now_s = self._world.loop.time()
        spell = self._connected.get(agent.identity)
        if spell is None or now_s - spell.until_s > self._gap_s:
            return
        unheard = all(
            holder != name and now_s - self._blind_until_s[name, holder] < REFUSED_AGAIN_S
            for holder in self._holders[agent.identity]
        )
        if unheard:
            self.counts["identities taken unheard"] += 1
            return
        with self._world.checking():
            good_s = spell.until_s - spell.since_s
            assert good_s < LOST_GRACE_S, f"{twin.name} took the identity of {agent.name}, which was connected"

    def _judged(self, command: commands.ReportNode) -> None:
        now_s = self._world.loop.time()
        unreachable = command.state is NodeState.UNREACHABLE
        spell = (self._known if unreachable else self._connected).get(command.node_id)
        if spell is None or now_s - spell.until_s > self._gap_s:
            return
        good_s = spell.until_s - spell.since_s
        assert good_s < (UNREACHABLE_GRACE_S if unreachable else LOST_GRACE_S), (
            f"{command.node_id} was judged {command.state} ({command.reason}) {now_s - spell.until_s:.1f} s after "
            f"{good_s:.1f} s in which it was connected"
        )

    def _lasting(self, spell: _Spell | None, now_s: float) -> _Spell:
        if spell is None or now_s - spell.until_s > self._gap_s:
            return _Spell(now_s, now_s)
        return _Spell(spell.since_s, now_s)

    # Agents

    def assigned(self, agent: SimAgent, revision: int, assignments: Sequence[Assignment]) -> None:
        """Called when an agent accepts its assignments."""
        if self.restored:
            return
        node_id = agent.identity
        with self._world.checking():
            newest = self._revisions.get(agent.name, 0)
            assert revision >= newest, f"{agent.name} went back from revision {newest} to {revision}"
            self._revisions[agent.name] = revision
            self.counts["assignments"] += 1
            state = self.states.get(revision)
            assert state is not None, f"{node_id} was told of revision {revision}, which nobody has applied"
            node = state.nodes.get(node_id)
            member = node is not None and node.public_key_sha256 == agent.certificate.public_key_sha256
            wanted = {a.replica_id: (a.generation, a.stopping) for a in assignments_for(state, node_id) if member}
            told = {a.replica_id: (a.generation, a.stopping) for a in assignments}
            assert told == wanted, f"{node_id} was told {told} at revision {revision}, not {wanted}"

    def starts(self, agent: SimAgent, replica_id: str) -> None:
        """Called when an agent starts a replica, which must be assigned to this node and no other."""
        if self.restored:
            return
        with self._world.checking():
            nodes = self._placed.get(replica_id, {})
            assert agent.identity in nodes, f"{agent.name} starts {replica_id}, which was assigned to {list(nodes)}"

    def stops(self, agent: SimAgent, replica_id: str, call: str) -> None:
        """Called when an agent asks its runtime to stop a replica."""
        if self.restored:
            return
        node_id = agent.identity
        with self._world.checking():
            self.counts["stops"] += 1
            state = self.states.get(self.last_index)
            replica = None if state is None else state.replicas.get(replica_id)
            wanted = replica is not None and replica.node_id == node_id and not replica.stopping
            wanted = wanted and not agent.may_stop(replica_id)
            assert not wanted, f"{agent.name}: {call} of {replica_id}, which it should be running"


def _hears(coordinator: SimCoordinator, other: str) -> bool:
    if coordinator.hub is None:
        return False
    observations = coordinator.hub._remote_sessions
    return other in observations._tables and not observations.is_lost(other)


@quick_frozen
class _Spell:
    """A period during which a condition held, apart from short gaps."""

    since_s: float
    until_s: float


def _words(command: Any) -> str:
    if isinstance(command, commands.ReportNode):
        return f"{command.node_id} {command.state} {command.reason}"
    if isinstance(command, commands.ApplyPlan):
        placed = [f"{planned.replica_id}@{planned.placement.node_id}" for planned in command.replicas]
        stops = [f"{planned.replica_id}: {planned.reason}" for planned in command.stops]
        return f"{command.workload} at {command.planned_at_index}: {placed}, stops {stops}, lost {list(command.lost)}"
    if isinstance(command, commands.ReportReplicas):
        rows = [f"{r.replica_id} {'gone' if r.gone else r.status.phase}" for r in command.replicas]
        return f"{command.node_id} {rows}"
    if isinstance(command, commands.PutWorkload):
        return f"{command.metadata.name} {command.spec.replicas}"
    return repr(command)[:200]
