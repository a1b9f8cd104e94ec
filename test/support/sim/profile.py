"""The configuration and faults of one run: drawn from the seed, or set explicitly to target one case."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

from cloudless.core.replacing import replace

# The fault types of `faults.Nemesis`, with their relative frequencies.
OF_AGENTS: Final[dict[str, float]] = {
    "cut_agent": 2.0,
    "cut_agent_from_some": 3.0,
    "one_way": 2.0,
    "kill_agent": 2.0,
    "restart_agent": 1.0,
    "power_cycle_agent": 1.5,
    "freeze_agent": 1.0,
    "exit_containers": 1.5,
    "loss": 1.0,
    "flap": 1.0,
    "reboot_offline": 1.0,
    "battery": 1.5,
    "pressure": 0.7,
    "jump_of_device": 0.5,
}
OF_COORDINATORS: Final[dict[str, float]] = {
    "crash": 2.0,
    "crash_leader": 2.0,
    "power_off": 1.0,
    "power_off_leader": 1.0,
    "power_off_all": 0.7,
    "stop": 1.0,
    "freeze": 1.0,
    "freeze_leader": 1.5,
    "slow_disk": 0.7,
    "jump": 0.5,
}
OF_SEVERAL: Final[dict[str, float]] = {
    "isolate": 1.5,
    "isolate_leader": 2.5,
    "cut_leader_from_agents": 1.5,
    "one_way_members": 1.5,
    "cut_observation": 1.0,
    "transfer": 1.5,
}


# Operator actions on nodes. Like the faults, each is undone after a while.
OF_PEOPLE: Final[dict[str, float]] = {"drain": 2.5, "cordon": 0.7, "taint": 1.0}
ALL: Final = {**OF_AGENTS, **OF_COORDINATORS, **OF_SEVERAL, **OF_PEOPLE}

# `widened` draws these separately.
LATER: Final[dict[str, float]] = {"share": 0.7, "remove_node": 1.0}

_AGENTS_MAX_OF_NETWORKS: Final = 8  # each agent receives every change of all the others
JUMP_MS: Final = 4_000  # the most by which a wall clock jumps at once


@dataclass(frozen=True, slots=True)
class Profile:
    """The settings of one run.

    - `faults`: weights by name. `pause_s`: the mean time between faults.
    - `told`: how many coordinator addresses an agent is enrolled with. It discovers the others.
    - `skewed`: wall clocks differ. `begins_ms`: the start's offset within a minute, for schedules.
    - `cpu_millis`: each device's capacity. `asked_millis`: the workloads' requests.
    - `think_s`: the mean time between user requests.
    - `twins`: a second device sometimes has a node's identity. `generations`: agents keep one.
    - `network`: there are services, whose replicas have addresses.
    - `successors`: another device may take a removed node's name while the first one keeps running.
    """

    coordinators: int = 3
    agents: int = 10
    safety_s: float = 45.0
    faults: tuple[tuple[str, float], ...] = tuple(ALL.items())
    pause_s: float = 1.5
    told: int = 1
    node_lease_ms: int = 12_000
    snapshot_entries: int = 150
    segment_bytes: int = 16_384
    heartbeat_ms: int = 200
    election_ms: int = 800
    skewed: bool = False
    services: int = 3
    think_s: float = 1.0
    begins_ms: int = 0
    lease_ms: int = 24 * 3_600_000
    cpu_millis: int = 4_000
    asked_millis: tuple[int, ...] = (100, 300, 700)
    twins: bool = False
    generations: bool = False
    network: bool = False
    whole_map_nodes_max: int = 256  # with `network`: in a larger fabric, agents look their peers up
    successors: bool = False
    offline_graces_ms: tuple[int, ...] = (1_000, 3_000, 20_000)  # each workload gets one of them
    deletions: float = 0.0  # the share of the users' writes that delete a replica
    volumes: bool = False  # devices lend disk space, and `volume_users` act
    transfers: bool = False  # with `volumes`: agents take snapshots, drains move volumes, and `transfer_users` act
    restores: bool = False  # with `transfers`: snapshots are external, and at the end an older backup is restored
    standbys: bool = False  # with `transfers`: most agents copy from node to node, and volumes ask for standbys
    defaults: bool = False  # with `standbys`: default protection is on, and few volumes ask for copies
    uploads: bool = False  # with `defaults`: volumes have a destination, which gets their local snapshots
    laptops: bool = False  # with `defaults`: no device is stable, so snapshots stay on their own nodes
    checks: bool = False  # with `transfers`: agents check snapshots, and a default schedule comes and goes
    edits: bool = False  # with `transfers`: users change the images of workloads with volumes, and mistype some
    apps: bool = False  # with `transfers`: `app_users` act instead of `transfer_users`
    start_order: bool = False  # the simulated users in `start_order` act
    stops: bool = False  # they also stop and start their workloads
    init_containers: bool = False  # the workloads of `workloads.Author` have an init container and a sidecar
    indexed_jobs: bool = False  # most jobs and crons of `workloads.Author` are indexed
    gpus: bool = False  # devices lend two GPUs, and all workloads of `workloads.Author` ask for some
    moving_tags: bool = False  # a tag resolves to a new digest each time
    adaptive_heartbeats: bool = False  # the fabric counts as large, and devices on battery send heartbeats less often

    @property
    def jumps_ms(self) -> int:
        """An upper bound on the clock error that jumps may cause."""
        names = dict(self.faults)
        return 2 * JUMP_MS * ("jump" in names) + 2 * JUMP_MS * ("jump_of_device" in names)


def draw(rng: random.Random, *, coordinators: int = 0) -> Profile:
    """Draws a profile. A nonzero `coordinators` fixes their number.

    Each run gets about two thirds of the fault types, because one fault can mask the effects of another. Most runs are
    short and small, so that many fit. A few are long, for lease expiry, schedules and long outages, and a few have many
    devices.
    """
    drawn = 1 if rng.random() < 0.15 else 3
    coordinators = coordinators or drawn
    chosen = {name: weight for name, weight in ALL.items() if rng.random() < 0.65}
    if coordinators == 1:
        chosen = {name: weight for name, weight in chosen.items() if name not in OF_SEVERAL}
    heartbeat_ms = rng.choice((200, 250, 400))
    shape = rng.choices(("short", "long", "wide", "huge"), (0.87, 0.09, 0.035, 0.005))[0]
    agents, safety_s = rng.choice((5, 6, 8)), rng.uniform(8.0, 14.0)
    if shape == "long":
        agents, safety_s, heartbeat_ms = rng.choice((5, 6)), rng.uniform(45.0, 75.0), 500
    elif shape == "wide":
        agents = rng.choice((14, 30, 60))
    elif shape == "huge":
        agents, safety_s, heartbeat_ms = 200, 8.0, 500
    tight = rng.random() < 0.5
    return Profile(
        coordinators=coordinators,
        agents=agents,
        safety_s=safety_s,
        faults=tuple(chosen.items()) or (("crash", 1.0),),
        pause_s=rng.choice((0.4, 0.8, 2.0)) * (4 if shape == "long" else 1),
        told=rng.randint(1, coordinators),
        node_lease_ms=rng.choice((4_000, 12_000, 300_000)),
        snapshot_entries=rng.choice((50, 150, 400)),
        segment_bytes=rng.choice((8_192, 65_536)),
        heartbeat_ms=heartbeat_ms,
        election_ms=heartbeat_ms * rng.choice((4, 5)),
        skewed=rng.random() < 0.3,
        services=rng.choice((2, 3)),
        think_s=rng.choice((0.4, 0.8)) * (4 if shape == "long" else 1),
        begins_ms=rng.randrange(46_000, 58_000),
        lease_ms=10_000 if shape == "long" and rng.random() < 0.7 else rng.choice((10_000, 24 * 3_600_000)),
        cpu_millis=800 if tight else 4_000,
        asked_millis=(300, 600) if tight else (100, 300, 700),
        twins=rng.random() < 0.05,
    )


def widened(profile: Profile, seed: int) -> Profile:
    """Adds the features that were simulated later. They use a separate generator, so that the rest of a seed's history
    is unchanged."""
    rng = random.Random(f"widened-{seed}")
    faults = [item for item in LATER.items() if rng.random() < 0.5]
    return replace(
        profile,
        faults=(*profile.faults, *faults),
        network=rng.random() < 0.15 and profile.agents <= _AGENTS_MAX_OF_NETWORKS,
        successors=rng.random() < 0.5,
        adaptive_heartbeats=rng.random() < 0.25,
        indexed_jobs=seed >= 100 and rng.random() < 0.5,  # tests rely on the histories of the first seeds
    )


def with_volumes(seed: int, *, coordinators: int = 0) -> Profile:
    """A seed's profile for the runs with persistent volumes: a small fabric in which disks are lost, too. A third
    of them also have dependencies between workloads. Three fifths have snapshots, moves and failovers, and half of
    those end with the restore of an older backup. Two thirds of them have standbys and direct moves, and those
    from seed 100 have restore checks. From seed 200, users also change images. From seed 300, some have
    default protection, failing file systems and filling disks."""
    drawn = widened(draw(random.Random(seed), coordinators=coordinators), seed)
    profile = replace(
        drawn,
        volumes=True,
        start_order=seed % 3 == 0,
        stops=seed % 6 == 0,
        init_containers=seed % 4 == 1,
        agents=min(drawn.agents, 5),
        safety_s=max(drawn.safety_s, 20.0),
        faults=(*drawn.faults, ("wipe_disk", 0.7), ("vanish", 3.0)),
        node_lease_ms=min(drawn.node_lease_ms, 4_000 if seed % 3 else 300_000),
        services=1,
        twins=False,
        network=False,
    )
    if seed % 5 in (1, 4):
        return profile
    profile = replace(profile, restores=seed % 2 == 0, standbys=seed % 3 != 0, checks=seed >= 100, edits=seed >= 200)
    if seed >= 300 and profile.standbys and not profile.restores:
        profile = replace(profile, defaults=True, faults=(*profile.faults, ("break_volume", 3.0), ("fill_disk", 2.0)))
    if seed % 5 == 2:  # a failover needs a long absence with few other faults
        faults = (*profile.faults, ("drain_holder", 5.0), ("lose_holder", 40.0))
        return replace(profile, transfers=True, faults=faults, safety_s=60.0, pause_s=9.0, think_s=2.0)
    faults = (*profile.faults, ("drain_holder", 5.0), ("lose_holder", 2.0))
    return replace(
        profile, transfers=True, faults=faults, safety_s=max(profile.safety_s, 45.0), pause_s=3.0, think_s=1.2
    )


def with_apps(seed: int, *, coordinators: int = 0) -> Profile:
    """A seed's profile for the runs with apps and their updates. No disk or node is lost permanently."""
    drawn = draw(random.Random(seed), coordinators=coordinators)
    return replace(
        drawn,
        volumes=True,
        transfers=True,
        apps=True,
        agents=3,
        safety_s=80.0,
        faults=(*drawn.faults, ("vanish", 2.0), ("drain_holder", 1.0), ("crash_leader", 5.0)),
        pause_s=(3.0, 8.0)[seed % 2],
        think_s=2.0,
        heartbeat_ms=500,
        election_ms=2_000,
        node_lease_ms=4_000 if seed % 3 else 300_000,
        services=1,
        twins=False,
    )
