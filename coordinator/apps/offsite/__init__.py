"""Manages the fabric's off-site target, and the copies of apps that it gets.

api       tests and sets the target, and reports what it covers
coverage  which data the target has, awaits, and does not cover
backups   what the copy of an app consists of
read_back the leader's loop that finds the snapshots which the bucket has lost
saving    the leader's loop, which writes a copy after each change and once a day
copying   the leader's loop for the control plane, and the base of that for images
images    reads built and imported images from a node into the target

Volumes and buckets reach the target through their snapshot policy; see `volumes.core.schedules` and
`storage.buckets.snapshot_policy`.
"""
