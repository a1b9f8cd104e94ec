"""Keeps the metadata of objects in the on-disk `tables` (ADR 0046).

`api` serves `service.ObjectStore`. A read is one query (`reads`, `listing`). A write is checked against `limits` and
handed to the `committer`, which reads rows, lets `writes` or `uploads` decide, and proposes the result (`commands`).
`apply` accepts it unless one of its keys has changed since. On the leader, `cleanup` removes deleted data and `expiry`
enforces the buckets' rules.
"""
