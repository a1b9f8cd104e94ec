"""A fabric that can run DAG files on a machine that reaches no registry."""

from __future__ import annotations

import os
import shutil
import ssl
import sysconfig
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import httpx

from cloudless import contexts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.addresses import free_port
from cloudless.testing.airflow.server import PYTHON, packages
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.layered_image import Member, directory, symlink, write_image
from cloudless.testing.images.python_image import interpreter, libraries
from cloudless.testing.missing import missing

# What every manylinux wheel may expect of the system.
_SYSTEM = ("libstdc++.so.6", "libgcc_s.so.1", "libz.so.1", "libpthread.so.0", "libdl.so.2", "librt.so.1")
_UNUSED = {"test", "site-packages", "dist-packages", "ui", "uvloop", "airflowctl", "EXTERNALLY-MANAGED"}


def require_airflow() -> None:
    if not PYTHON.exists():
        missing("Airflow: run scripts/install-airflow")


def _files(root: Path) -> list[Path]:
    found = (path for path in root.rglob("*") if path.is_file() and path.suffix != ".a")
    return [path for path in found if _UNUSED.isdisjoint(path.relative_to(root).parts)]


def _content(path: Path) -> bytes:
    """The layer has no times, so bytecode is marked as valid without a check (PEP 552)."""
    data = path.read_bytes()
    return data[:4] + b"\1\0\0\0" + data[8:] if path.suffix == ".pyc" else data


def base_image(archive: Path, *, with_airflow: bool = True, user: str = "") -> Path:
    """Stands in for apache/airflow, or for python:3-slim."""
    library = _files(Path(sysconfig.get_path("stdlib")))
    system = [f"/usr/lib/{sysconfig.get_config_var('MULTIARCH')}/{name}" for name in _SYSTEM]
    programs = [interpreter(), str(shutil.which("bash")), *system, *(str(x) for x in library if x.suffix == ".so")]
    files = {os.path.normpath(path)[1:]: Path(path) for path in (*map(str, library), *programs, *libraries(programs))}
    files |= {f"opt/packages/{path.relative_to(packages())}": path for path in _files(packages()) if with_airflow}
    members = list(map(directory, sorted({str(each) for name in files for each in Path(name).parents[:-1]})))
    members += [Member(name, _content(path), mode=0o755) for name, path in sorted(files.items())]
    members += [symlink("bin/python3", interpreter()), directory("tmp", mode=0o1777)]
    members += [Member("etc/passwd", "root:x:0:0::/tmp:/bin/sh\nairflow:x:50000:0::/tmp:/bin/sh\n")]
    user = user or ("50000" if with_airflow else "0")
    config = {"Env": ["PATH=/usr/bin:/bin", "PYTHONPATH=/opt/packages"], "User": user}
    return write_image(archive, "airflow:3", members, config=config)


def dag_images(work: Path) -> AbstractContextManager[object]:
    """Within the block, `cloudlessctl` builds the images of DAG files without a registry."""
    require_airflow()
    base = base_image(work / "base.tar")
    return mock.patch.dict(
        os.environ, CLOUDLESS_AIRFLOW_PYTHON=str(PYTHON), CLOUDLESS_AIRFLOW_BASE=str(base), XDG_CACHE_HOME=str(work)
    )


def operator_api(fabric: LocalFabric, ca_file: Path) -> httpx.Client:
    """An operator's client of the first coordinator's /api/v2. Writes the fabric's CA to `ca_file`."""
    ca_file.write_bytes(contexts.load(fabric.context_file).get().credentials().bundle_pem)
    token = fabric.ctl("user", "token", "create", "--role", "operator@default").stdout.strip()
    port = fabric.address(listener="http").rpartition(":")[2]
    return httpx.Client(
        base_url=f"https://localhost:{port}/airflow/default/api/v2",
        verify=ssl.create_default_context(cafile=ca_file),
        headers={"Authorization": f"Bearer {token}"},
        timeout=180,
        trust_env=False,
    )


@contextmanager
def dag_fabric(work: Path, *, tag: str) -> Iterator[tuple[LocalFabric, httpx.Client]]:
    """The fabric, and an operator's client of its /api/v2. Its CA is in `work`/ca.pem."""
    require_containerd()
    settings = {"listen-http": f"127.0.0.1:{free_port()}"}
    with (
        dag_images(work),
        running_fabric(work / "f", tag=tag, agents=[AgentPlan("n1", 1)], coordinator_settings=settings) as local,
        operator_api(local, work / "ca.pem") as api,
    ):
        yield local, api


def result(api: httpx.Client, dag_id: str, run_id: str) -> dict[str, Any]:
    """As one of `reference.results`."""

    def get(path: str, **query: int) -> Any:
        return api.get(f"/dags/{dag_id}/dagRuns/{run_id}{path}", params=query).raise_for_status().json()

    tasks = {}
    for each in get("/taskInstances", limit=100)["task_instances"]:
        path, index = f"/taskInstances/{each['task_id']}/xcomEntries", each["map_index"]
        keys = [entry["key"] for entry in get(path, map_index=index)["xcom_entries"]]
        xcom = {key: get(f"{path}/{key}", map_index=index)["value"] for key in keys}
        tasks[f"{each['task_id']}[{index}]"] = {"state": each["state"], "xcom": xcom}
    return {"state": get("")["state"], "tasks": tasks}
