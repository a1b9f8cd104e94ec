"""Captures a node's volumes as snapshots into an S3 bucket, and restores them.

In the agent, `tasks` starts one `worker` process for each task that a coordinator assigns, and reports on it. Only the
worker reads, hashes and transfers data. `capture` walks the volume (`tree`), skips unchanged files (`file_cache`), and
pauses its writers briefly (`freezer`) while `staging` copies the rest. `restore` makes a volume equal to a snapshot.
`cloudless.backups.repository` defines the stored format.
"""
