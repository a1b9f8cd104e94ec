"""Implements the coordinator's side of the built-in worker, `cloudless.builtin_worker`.

controller   starts the worker of a namespace when it has tasks, and removes it when it is idle
tasks        the RPCs of the worker, and the secrets that it gets
inference    direct inference, as a run
"""
