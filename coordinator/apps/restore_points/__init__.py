"""Manages restore points, each of which is a revision of an app with a snapshot of each of its volumes.

plan    pure: when an app gets a point, and when one expires
choice  pure: the status of a point, and the one that a restore uses
state   stores them

`offsite.saving` runs the plan, because a point is also a copy at the off-site target, if there is one.
"""
