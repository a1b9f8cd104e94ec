"""Namespace quotas.

`usage` measures what a namespace uses, and `limits` compares a request with its quotas. `writes` refuses a log entry
that would exceed one. `placement` keeps replicas pending whose number no write specifies: those of jobs and system
workloads, and a rollout's surge. The reconciler consults it, and `apply` does again, so no race exceeds a quota.
`pools` divides the fabric's own limits among namespaces.

Use is derived from the state and never stored. These rules decide the outcome of log entries: changing one needs a new
log schema.
"""
