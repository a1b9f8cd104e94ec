"""Implements the built-in worker: the workload that does the `http` and `ai` steps, the notifications and the lineage
events of a namespace. Coordinators start it, and never call an address from a manifest themselves.

worker        leases tasks, renews the leases and reports the results
task          what each executor gets, returns and raises
exchange      one bounded HTTP request with its redirects
http_step, ai_step, notifications, lineage   the executors

Its image holds only what `agent.images.builtin_images` lists.
"""
