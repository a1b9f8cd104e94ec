"""Enforces namespace quotas.

`usage` measures a namespace's use, and `limits` compares a request with its quotas. `writes` refuses a log entry that
would exceed one. `placement` limits the replicas that no write counts: job replicas, system replicas and a rollout's
surge. Both the reconciler and `apply` consult it, so no race exceeds a quota. `pools` divides the fabric's own limits
among namespaces.

Use is derived from the state and never stored. These rules decide the outcome of log entries: changing one needs a new
log schema.
"""
