"""Mutation tests: injects known bugs in memory to show that the simulation detects them.

The bugs are in the rules for rollouts, drains, reconnects, leases, preemption, runs, removals, services and volumes.
`python -m cloudless.testing.sim.mutants` reports the check that detects each.

A mutant replaces text in the source of one function (see `cloudless.testing.sim_raft.mutants`), or changes module
constants where two places enforce the same rule.
"""

from __future__ import annotations

import importlib
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any, Final

from cloudless.core.replacing import replace
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import SimulationFailed, run_seed
from cloudless.testing.sim_raft import mutants as texts

# One coordinator, and only the faults that concern the mutated rule.
CALM: Final = Profile(
    coordinators=1,
    agents=5,
    safety_s=14.0,
    faults=(("exit_containers", 1.0),),
    pause_s=2.0,
    think_s=0.25,
    begins_ms=52_000,
    heartbeat_ms=500,
    election_ms=2_000,
    snapshot_entries=400,
)


def _with(**changes: Any) -> Profile:
    return replace(CALM, **changes)


_DRAINS: Final = _with(faults=(("drain", 2.0), ("battery", 1.0)), pause_s=1.0)
_AWAY: Final = _with(faults=(("cut_agent", 2.0), ("flap", 1.0)), pause_s=0.7, safety_s=16.0)
_TIGHT: Final = _with(cpu_millis=1_000, asked_millis=(300, 600), agents=4)
_OFFLINE: Final = _with(
    faults=(("cut_agent", 1.0), ("reboot_offline", 3.0)), pause_s=2.0, safety_s=45.0, lease_ms=10_000, think_s=1.0
)
_LEAVING: Final = _with(faults=(("remove_node", 1.0),), pause_s=1.5, safety_s=8.0)
_SERVICES: Final = _with(faults=(("kill_agent", 1.0), ("cut_agent", 1.0)), pause_s=1.0, safety_s=8.0, network=True)
_OWNERS: Final = _with(faults=(("battery", 2.0), ("cut_agent", 3.0)), pause_s=0.5, safety_s=25.0)
INDEXED: Final = replace(_OWNERS, indexed_jobs=True, services=1)
RETURNING: Final = replace(INDEXED, faults=(("owner_returns", 3.0), *_OWNERS.faults))
_CHAIN: Final = _with(start_order=True, agents=3, services=1, think_s=0.5)
_VOLUMES: Final = _with(volumes=True, agents=3, services=1, safety_s=8.0, think_s=0.5)
_VOLUMES_AWAY: Final = replace(_VOLUMES, faults=(("vanish", 1.0),), pause_s=3.0, safety_s=14.0, node_lease_ms=4_000)
MOVES: Final = replace(_VOLUMES, transfers=True, faults=(("drain_holder", 1.0),), safety_s=12.0)
FAILOVERS: Final = replace(MOVES, faults=(("lose_holder", 1.0),), pause_s=12.0, safety_s=40.0, think_s=3.0)
STANDBYS: Final = replace(FAILOVERS, standbys=True, think_s=1.5, safety_s=60.0, pause_s=15.0)
_OF_DISKS: Final = (("lose_holder", 1.0), ("break_volume", 3.0), ("fill_disk", 2.0))
DEFAULTS: Final = replace(STANDBYS, defaults=True, faults=_OF_DISKS, pause_s=5.0)
UPDATES: Final = replace(MOVES, apps=True, faults=(("crash", 1.0),), pause_s=15.0, safety_s=30.0, think_s=1.5)
_GPU_FAULTS: Final = (("kill_agent", 2.0), ("cut_agent", 2.0), ("power_cycle_agent", 0.5), ("pressure", 2.0))
GPUS: Final = _with(gpus=True, agents=3, faults=_GPU_FAULTS, pause_s=1.0, node_lease_ms=4_000, deletions=0.1)
EDITS: Final = replace(MOVES, edits=True)
RESTORES: Final = replace(MOVES, restores=True)


@dataclass(frozen=True, slots=True)
class Mutant:
    """`function` and `edits` are as in `sim_raft.mutants`. Each of `constants` is a module under `cloudless.`, a name
    and a value. `found` is part of the expected failure message. `first` is the first seed to try. If `profile` is
    None, each seed draws its own."""

    name: str
    found: str
    function: str = ""
    edits: tuple[tuple[str, str], ...] = ()
    constants: tuple[tuple[str, str, Any], ...] = ()
    profile: Profile | None = CALM
    first: int = 0


_SERVICE: Final = "coordinator.workloads.core.reconcile.service:"
_RETIRING: Final = "coordinator.workloads.core.reconcile.scale_down:"
_TARGETS: Final = "coordinator.workloads.core.reconcile.targets:"

MUTANTS: Final = (
    Mutant(
        "a stopping replica's GPU counts as free",
        "are assigned the same GPU",
        "coordinator.workloads.core.gpu_claims:claims_on",
        (("not is_result(replica)", "not is_result(replica) and not replica.stopping"),),
        profile=GPUS,
    ),
    Mutant(
        "a node does not wait for a GPU's last user",
        "run on the same GPU",
        "agent.core.gpu_fence:gpu_obstacle",
        (("for state in replicas:", "for state in ():"),),
        profile=GPUS,
        first=7,
    ),
    Mutant(
        "the floor is ignored where old replicas are retired",
        "ready replicas, and",
        _RETIRING + "retire",
        (("may_lose(replica, floor=target.floor)", "may_lose(replica, floor=0)"),),
        first=1,
    ),
    Mutant(
        "one more than the surge",
        "replicas stay, of",
        _TARGETS + "targets",
        (("    total = desired + surge\n", "    total = desired + surge + 1\n"),),
    ),
    Mutant(
        "a canary's weight is ignored",
        "replicas are new at a step of",
        _TARGETS + "targets",
        (("new = canary_replicas(step, desired)", "new = desired"),),
    ),
    Mutant(
        "a pause is ignored",
        "paused",
        _TARGETS + "targets",
        (("    if position.holds:\n", "    if position.holds and not desired:\n"),),
        first=1,
    ),
    Mutant(
        "a pause takes what is more than the surge of the old colour",
        "are replaced by a rollout that is paused",
        _TARGETS + "targets",
        (("keep=max(0, total - new), total=total", "keep=max(0, desired + surge - new), total=total"),),
        first=28,
    ),
    Mutant(
        "a rollback goes to the version that failed",
        "is not the stable one",
        "coordinator.fsm.apply.rollouts:roll_back",
        (("stable = rollouts.stable_revision(record, progress)", "stable = record.history[-1]"),),
    ),
    Mutant(
        "system workloads are replaced everywhere at once",
        "ready, and",
        "coordinator.workloads.core.reconcile.system:_replace_outdated",
        (("if serving <= floor:", "if serving < 0:"),),
        first=1,
    ),
    Mutant(
        "a drain does not wait for replacements",
        "ready replicas, and",
        _RETIRING + "release",
        (("floor=floor if waits else min(floor, least)", "floor=min(floor, least)"),),
        profile=_DRAINS,
        first=1,
    ),
    Mutant(
        "both copies are kept when a node returns",
        "not after",
        _SERVICE + "plan_service",
        (("    if missing < 0:\n", "    if missing < -1000:\n"),),
        profile=_AWAY,
        first=8,
    ),
    Mutant(
        "leases end a minute late",
        "after a coordinator's last word",
        "agent.core.leases:expired",
        (("now_ms >= ends_at_ms(lease, assignment)", "now_ms >= ends_at_ms(lease, assignment) + 60_000"),),
        profile=_OFFLINE,
        first=1,
    ),
    Mutant(
        "a device goes on when nothing may run",
        "wants it to run nothing",
        "agent.owner.enforcer:OwnerRules._hold",
        (('reason = verdict.reason if verdict.evicting else ""', 'reason = ""'),),
        profile=_OWNERS,
    ),
    Mutant(
        "a pause kills a job",
        "which it should be running",
        "agent.supervisor.supervisor:Supervisor._hold_on",
        (("if batch and self._freeze is not None:", "if False:"),),
        profile=_OWNERS,
    ),
    Mutant(
        "batch work goes on when its owner returns",
        "has not frozen",
        "agent.owner.enforcer:OwnerRules.apply",
        (("verdict.freezing and", "verdict.evicting and"),),
        profile=RETURNING,
    ),
    Mutant(
        "a frozen job is evicted",
        "is discarded",
        "coordinator.workloads.core.reconcile.jobs:_Runs._must_stop",
        (("frozen = is_frozen(self._record, node)", "frozen = False"),),
        profile=_OWNERS,
    ),
    Mutant(
        "a suspended replica counts as a success beside its replacement",
        "succeeded with",
        "coordinator.workloads.core.reconcile.jobs:_Runs._tally",
        (("return succeeded,", "return succeeded + sum(suspension.is_suspended(self._state, r) for r in held),"),),
        profile=_OWNERS,
    ),
    Mutant(
        "equal priorities make room for each other",
        "makes room for",
        constants=(
            ("coordinator.workloads.core.scheduler.preemption_search", "PRIORITY_GAP", 0),
            ("coordinator.workloads.core.scheduler.nominations", "PRIORITY_GAP", 0),
            ("coordinator.fsm.apply.plan", "PRIORITY_GAP", 0),
        ),
        profile=_TIGHT,
    ),
    Mutant(
        "room is not looked at again when a plan is applied",
        "are reserved than it has",
        "coordinator.fsm.apply.plan:_obstacle",
        (("        if over:\n", "        if over and not node:\n"),),
        profile=_TIGHT,
    ),
    Mutant(
        "what was due is forgotten",
        "has two runs",
        "coordinator.fsm.apply.runs:take_runs",
        (("max(record.scheduled_until_ms, until_ms)", "record.scheduled_until_ms"),),
    ),
    Mutant(
        "an index that runs is started again",
        "beside",
        "coordinator.workloads.core.reconcile.jobs:_Runs._starts",
        (("if index not in busy", "if True"),),
        profile=INDEXED,
    ),
    Mutant(
        "a success completes the next index too",
        "nobody completed",
        "coordinator.workloads.core.records.runs:counted",
        (("completed.add(replica.ordinal)", "completed |= {replica.ordinal, replica.ordinal + 1}"),),
        profile=INDEXED,
    ),
    Mutant(
        "successes count twice",
        "replicas reported one",
        "coordinator.workloads.core.records.runs:tally",
        (("return run.succeeded + succeeded,", "return run.succeeded + 2 * succeeded,"),),
    ),
    Mutant(
        "what runs already is no part of the parallelism",
        "may run",
        "coordinator.workloads.core.reconcile.jobs:_Runs._place",
        (("free = wanted - held - still", "free = wanted - still"),),
    ),
    Mutant(
        "devices are not told that they were removed",
        "was removed, and still runs",
        "coordinator.sessions.session:AgentSession._write",
        (("if self._assignments_due and", "if self._assignments_due and not self._dismissal and"),),
        profile=_LEAVING,
    ),
    Mutant(
        "nodes do not hear of the newest change of services",
        "does not know service",
        "coordinator.sessions.catalog.catalog_log:CatalogueLog._messages",
        (("> version,", "> version + 1,"),),
        profile=_SERVICES,
    ),
    Mutant(
        "a node starts a writer beside one of an older epoch",
        "two writers of one volume",
        "agent.core.volumes:older_writer",
        (("volume.epoch < attachment.epoch", "volume.epoch < 0"),),
        profile=_VOLUMES,
    ),
    Mutant(
        "an attachment does not begin a new epoch",
        "two writers of one volume",
        "coordinator.volumes.core.attachments:attach",
        (("max(volume.status.epoch, t.index)", "volume.status.epoch"),),
        profile=_VOLUMES,
    ),
    Mutant(
        "a writer on a lost node is taken for stopped",
        "may still run",
        "coordinator.volumes.core.fencing:may_run",
        (("return bool(replica.node_id)", 'return bool(replica.node_id) and replica.status.phase != "Lost"'),),
        profile=_VOLUMES_AWAY,
    ),
    Mutant(
        "a missing volume is created again",
        "again, empty",
        "agent.core.volumes:next_action",
        (("Action.CREATE if assigned.create or assigned.share else None", "Action.CREATE"),),
        profile=replace(_VOLUMES, faults=(("wipe_disk", 1.0),)),
    ),
    Mutant(
        "a node is removed with its volumes without being told to",
        "was given up without being told to",
        "coordinator.fsm.apply.volumes:check_node_removal",
        (("if at_stake and not abandon:", "if at_stake and not node:"),),
        profile=replace(_VOLUMES, faults=(("remove_node", 1.0),)),
    ),
    Mutant(
        "a move does not send what was written after its copy ahead",
        "has lost writes",
        "coordinator.volumes.snapshots.copies.transfers:_send",
        (("if transfer_of(volume).kind is MOVE:", "if False:"),),
        profile=MOVES,
    ),
    Mutant(
        "a move switches before the new copy is filled",
        "has lost writes",
        "coordinator.volumes.snapshots.copies.rules:may_switch",
        (("all(is_filled(state, member)", "all(is_filled(state, member) or transfer_of(member).kind is MOVE"),),
        profile=MOVES,
    ),
    Mutant(
        "replicas are placed in the pause of a move",
        "has lost writes",
        "coordinator.volumes.core.demand:unusable",
        (("status.transfer.phase in PAUSED", "status.transfer.phase == 'Stopping'"),),
        profile=MOVES,
    ),
    Mutant(
        "a snapshot commits whatever its epoch",
        "under an old epoch",
        "coordinator.volumes.snapshots.results:is_fenced",
        (("status.epoch != capture.epoch", "False"),),
        profile=MOVES,
        first=1,
    ),
    Mutant(
        "a prune keeps only the newest snapshot",
        "was pruned",
        "coordinator.volumes.core.tasks:_kept_in",
        (("repository.metadata.name)}", "repository.metadata.name)[-1:]}"),),
        profile=MOVES,
    ),
    Mutant(
        "a volume that fails over has no lease of its own",
        "fails over while",
        "coordinator.volumes.core.transfers:with_volume_lease",
        (("if not shortest_ms or", "if True or"),),
        profile=FAILOVERS,
        first=1,
    ),
    Mutant(
        "a failover deletes the old copy",
        "which nobody deleted",
        "coordinator.volumes.snapshots.copies.transfers:_retire",
        (("status=status)", "status=status, deleting=keep)"),),
        profile=FAILOVERS,
        first=1,
    ),
    Mutant(
        "a standby's lag counts from the end of its round",
        "lost more than was reported",
        "coordinator.volumes.snapshots.rounds:complete",
        (("synced_at_ms=fill.started_at_ms", "synced_at_ms=t.now_ms"),),
        profile=STANDBYS,
    ),
    Mutant(
        "a failover prefers any snapshot to the standby",
        "older than its standby",
        "coordinator.volumes.snapshots.copies.starts:failover_source",
        (("if taken.id <", "if False and taken.id <"), (" or taken.started", " and taken.started")),
        profile=STANDBYS,
        first=2,
    ),
    Mutant(
        "a failover to a standby does not wait for the end of the lease",
        "fails over while",
        "coordinator.volumes.snapshots.copies.starts:failover",
        (("wait_ms=max(0, wait_ms)", "wait_ms=max(0, wait_ms) // (3 if nodes else 1)"),),
        profile=STANDBYS,
        first=1,
    ),
    Mutant(
        "a move to a standby sends no last round",
        "has lost writes",
        "coordinator.volumes.snapshots.copies.transfers:_capture",
        (("        rounds.begin(", "        (stopped and is_standby(copy)) or rounds.begin("),),
        profile=replace(MOVES, standbys=True),
        first=2,
    ),
    Mutant(
        "a restore seals no repository",
        "followed the restored backup was pruned",
        "coordinator.volumes.core.snapshots:is_sealed",
        (("restored_since(repository.known_at, index)", "False"),),
        profile=RESTORES,
    ),
    Mutant(
        "a restored record keeps its name against a newer copy",
        "after the restore",
        "coordinator.volumes.core.found_copies:prefer_if_newer",
        (("not _is_stale(t, volume, epoch)", "True"),),
        profile=RESTORES,
    ),
    Mutant(
        "a dependency's previous generation counts",
        "did not wait for",
        "coordinator.workloads.core.reconcile.dependencies:_newest",
        (("replica.generation == record.generation and ", ""),),
        profile=_CHAIN,
        first=3,
    ),
    Mutant(
        "a replica that has finished with a failure is replaced",
        "runs again",
        "coordinator.workloads.core.reconcile.replica_groups:group_replicas",
        (("elif replica.finished and not replica.stopping:", "elif False:"),),
        profile=_CHAIN,
    ),
    Mutant(
        "a stopped workload does not wait for its dependents",
        "stops before its dependent",
        "coordinator.workloads.core.reconcile.stopped:_has_running_dependent",
        (("return any(", "return False and any("),),
        profile=replace(_CHAIN, stops=True, think_s=1.0, safety_s=25.0),
    ),
    Mutant(
        "a rollback restores a volume without keeping its data",
        "that no snapshot has",
        "coordinator.apps.updates.reverting:_keep",
        (("    draft.keep_present_data(held)\n    return waiting", '    return ""'),),
        profile=UPDATES,
        first=2,
    ),
    Mutant(
        "the old images start when the first volume is restored",
        "data that is not the old",
        "coordinator.apps.updates.reverting:_restore_volumes",
        (
            (
                "    left = []\n",
                '    left = []\n    if any(v.restored for v in draft.update.volumes):\n        return ""\n',
            ),
        ),
        profile=UPDATES,
        first=2,
    ),
    Mutant(
        "a rollout begins although its image cannot be pulled",
        "an image that cannot be pulled",
        "coordinator.apps.updates.preparing:Preparing._pulling",
        (("if fetched.obstacle is not None:", "if False:"),),
        profile=EDITS,
        first=2,
    ),
    Mutant(
        "another image starts without a snapshot",
        "without a snapshot",
        "coordinator.apps.updates.preparing:Preparing._pulling",
        (("self._has_other_images(fetched)", "False"),),
        profile=EDITS,
        first=2,
    ),
)


@contextmanager
def applied(mutant: Mutant) -> Iterator[None]:
    with ExitStack() as stack:
        if mutant.function:
            stack.enter_context(texts.applied(texts.Mutant(mutant.name, mutant.function, mutant.edits)))
        for path, name, value in mutant.constants:
            stack.enter_context(_exchanged(importlib.import_module(f"cloudless.{path}"), name, value))
        yield


@contextmanager
def _exchanged(module: Any, name: str, value: Any) -> Iterator[None]:
    before = getattr(module, name)
    setattr(module, name, value)
    try:
        yield
    finally:
        setattr(module, name, before)


def hunt(mutant: Mutant, *, seeds_max: int) -> tuple[int, str]:
    """Runs seeds until one fails. Returns that seed and the failure message, which is empty if none failed."""
    with applied(mutant):
        for seed in range(mutant.first, mutant.first + seeds_max):
            try:
                run_seed(seed, profile=mutant.profile)
            except SimulationFailed as error:
                return seed, str(error)
    return -1, ""


def main() -> int:
    """Prints how many seeds it takes to detect each mutant whose name contains the first argument."""
    wanted = sys.argv[1] if len(sys.argv) > 1 else ""
    missed = 0
    for mutant in MUTANTS:
        if wanted not in mutant.name:
            continue
        began = time.process_time()
        _, text = hunt(mutant, seeds_max=20)
        missed += mutant.found not in text or not text
        print(f"{mutant.name}: {time.process_time() - began:.1f} s: {text[:200] or 'MISSED'}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
