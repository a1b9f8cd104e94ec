"""Deletes a cluster from the fabric: its runs, its workflow and its secret.

A caller that is killed cannot do so. A guard process therefore waits for the end of a pipe from the caller. If the
whole machine fails, the workers end by themselves, and the next cluster there deletes the rest: each cluster has a
file, which its caller keeps locked.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import filelock

from cloudless.api import rpc
from cloudless.api.call import Call
from cloudless.api.v1 import secret_pb2
from cloudless.batch import runs, state
from cloudless.batch.core.artifacts import SHARED_GROUP
from cloudless.batch.remote import Remote
from cloudless.client import Client
from cloudless.contexts import Context
from cloudless.errors import CloudlessError, Conflict, NotFound

_PATIENCE_S: Final = 600.0  # of the guard, while no coordinator answers
_RETRY_S: Final = 2.0
_ATTEMPTS: Final = 4
# It loads Cloudless only if it has work. It has the caller's search path, which may be where Cloudless is.
_GUARD: Final = """\
import json, sys
sys.path[:], *order = json.load(sys.stdin)
from cloudless.dask import cleanup
cleanup.delete_patiently(*order)"""


class Guard:
    """Deletes the cluster when this process ends, unless `dismiss` was called."""

    def __init__(self, context: Context, namespace: str, name: str) -> None:
        """Locks and records the cluster, and starts a detached process that watches a pipe to clean up."""
        self._lock = _lock_of(name)
        self._lock.acquire()
        _record_of(name).touch()
        # A session of its own, so that a signal to the caller's process group spares it.
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-c", _GUARD],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        assert self._process.stdin is not None
        self._pipe = self._process.stdin
        self._pipe.write(json.dumps([sys.path, dataclasses.asdict(context), namespace, name]).encode())
        self._pipe.flush()
        if hasattr(os, "register_at_fork"):  # a child that outlives this process must not keep the pipe open
            os.register_at_fork(after_in_child=self._pipe.close)

    def dismiss(self) -> None:
        """Kills the guard process, so that it deletes nothing, and releases the lock."""
        self._process.kill()
        self.hand_over()
        self._process.wait()

    def hand_over(self) -> None:
        """Lets the guard delete the cluster now."""
        self._pipe.close()
        self._lock.release()


def _record_of(name: str) -> Path:
    """Returns the path of the local file that marks a cluster as open."""
    return state.directory_of("dask") / f"{name}.open"


def _lock_of(name: str) -> filelock.FileLock:
    """Returns a cluster's lock. It uses another file than the record, which filelock might delete on release."""
    return filelock.FileLock(_record_of(name).with_suffix(".lock"), timeout=0, thread_local=False)


def delete(remote: Remote) -> None:
    """Deletes a cluster's runs, workflow, secret and local records. Idempotent. Raises CloudlessError."""
    for attempts_left in reversed(range(_ATTEMPTS)):  # a run that was being started may appear late
        if remote.settings() is None:
            break
        if not attempts_left:
            raise Conflict(f"workflow {remote.workflow} still has runs")
        runs.cancel(remote)
        for page in runs.existing(remote):
            runs.delete(remote, page)
        runs.delete_workflow(remote, [SHARED_GROUP])
    with contextlib.suppress(NotFound):
        remote.call(rpc.DeleteSecret, secret_pb2.DeleteSecretRequest(namespace=remote.namespace, name=remote.workflow))
    for suffix in (".open", ".lock"):
        with contextlib.suppress(OSError):
            _record_of(remote.workflow).with_suffix(suffix).unlink()


def delete_abandoned(send: Callable[[Call], object], namespace: str) -> None:
    """Deletes the namespace's clusters whose callers ran on this machine, and have ended. Raises CloudlessError."""
    for record in state.directory_of("dask").glob("*.open"):
        with contextlib.suppress(filelock.Timeout), _lock_of(record.stem):
            remote = Remote(send, namespace, record.stem)
            with contextlib.suppress(NotFound):  # it may be in another namespace or fabric
                remote.call(rpc.GetSecret, secret_pb2.GetSecretRequest(namespace=namespace, name=record.stem))
                delete(remote)


def delete_patiently(context: dict[str, Any], namespace: str, name: str) -> None:
    """Deletes a cluster, and retries for up to ten minutes. The guard process runs this."""
    deadline_s = time.monotonic() + _PATIENCE_S
    with Client(Context(**{**context, "coordinators": tuple(context["coordinators"])})) as client:
        while time.monotonic() < deadline_s:
            with contextlib.suppress(CloudlessError):
                delete(Remote(client._transport.send, namespace, name))
                return
            time.sleep(_RETRY_S)
