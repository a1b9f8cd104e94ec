"""Manages the VolumeSnapshot kind, standbys, and transfers: moves, restores and failovers (ADRs 0048 and 0070).

`commands` declares the log entries. `state` registers them; `captures`, `results`, `rounds` and `transfers` apply them.
`plan_snapshots`, `plan_standbys` and `plan_transfers` decide the next entry, by `rules` and `targets`, and `controller`
runs them on the leader. `api` and `transfer_api` serve users, and `task_api` serves nodes. `mounts` finds all that use
a volume, and `key_holders` the nodes that their rules trust with its snapshots. `losses` records what a
bucket has lost, and `keepers` places the snapshots of a fabric with one stable machine (ADR 0113). `plan_uploads`
and `uploads` copy a snapshot to its destination (ADR 0117), and `authors` finds the revisions that wrote its data.
"""
