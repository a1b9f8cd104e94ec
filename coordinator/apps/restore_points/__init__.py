"""Manages restore points: a snapshot of each volume of an app, with the revision that wrote their data.

plan       pure: when an app gets a point, and when one expires
lineage    pure: the snapshots that the data of an app descends from, and those that its off-site copy names
choice     pure: the status of a point, and the one that a restore uses
recording  the leader's loop that records new points
state      stores them

`offsite.saving` removes the expired points, because a point may also have a copy at the off-site target.
"""
