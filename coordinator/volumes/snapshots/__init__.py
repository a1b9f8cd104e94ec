"""The VolumeSnapshot kind, and the transfers that are built on it: moves, restores and failovers (ADR 0048).

`commands` declares the log entries. `state` registers them; `captures`, `results` and `transfers` apply them.
`plan_snapshots` and `plan_transfers` decide the next entry, by `rules` and `targets`, and `controller` runs them
on the leader. `api` and `transfer_api` serve users, and `task_api` serves nodes. `mounts` finds all that use a
volume, and `key_holders` the nodes that their rules trust with its snapshots.
"""
