"""Coordinates snapshots of buckets in an S3 service outside the fabric.

No loop assigns them. Each storage session lists the buckets that are due, and the first node that asks gets one.
`rules` decides, `state` stores the outcome on the bucket's record, and `api` serves the nodes.
"""
