"""Runs a Dask cluster whose workers are on the nodes of a fabric. Its manual is "Dask" in docs/batches.md.

    with Cluster() as cluster, cluster.get_client() as client:
        vectors = client.gather(client.map(embed, texts))

In the caller:
cluster       the cluster manager; start here
project       the caller's modules
deployment    defines the cluster in the fabric, with the view of the caller's files
caller_files  takes the files that tasks write, and gives workers what has changed
requirements  the caller's packages, at their installed versions
pool          keeps the workers running, each as an item of a batch
hub           opens a link to each worker, and relays between workers
scheduler     Dask's scheduler, for workers that vanish
cleanup       deletes a cluster from the fabric, also after its caller was killed

On the nodes too, so these import nothing else of Cloudless but `host.inotify`:
worker        the program of an item
worker_files  fetches changes before a task, and sends its files after it
pieces        files as messages
links         many channels in one TLS connection
comms         Dask's transport over those channels
caches        keeps a script's `functools.cache` across tasks
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cloudless.dask.cluster import Cluster

__all__ = ["Cluster"]

if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> object:
        if name != "Cluster":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        try:
            from cloudless.dask.cluster import Cluster
        except ModuleNotFoundError as error:
            if error.name not in ("dask", "distributed", "cloudpickle", "tornado"):
                raise
            remedy = "install Cloudless with its extra `dask`, or run: pip install 'dask[distributed]' bokeh"
            raise ModuleNotFoundError(f"cloudless.dask needs Dask; {remedy}", name=error.name) from None
        return Cluster
