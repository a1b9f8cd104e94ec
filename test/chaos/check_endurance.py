"""The endurance test (`cloudless.testing.endurance`): `make soak ONLY=endurance`.

ENDURANCE_MINUTES sets its length. CHAOS_SEED repeats the choices of a run.
"""

from __future__ import annotations

import itertools
import os
import shutil
import tempfile
import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.dev.fabric import FIRST
from cloudless.errors import CloudlessError
from cloudless.testing.addresses import free_port
from cloudless.testing.airflow.fabric import dag_images, operator_api
from cloudless.testing.changes import sequence
from cloudless.testing.endurance import fabric as setting
from cloudless.testing.endurance import footprint
from cloudless.testing.endurance.residents import Residents
from cloudless.testing.endurance.visitor import Visitor
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.registry import DebianRegistry, running
from cloudless.testing.fixtures.seaweedfs import external_s3
from cloudless.testing.missing import missing
from cloudless.testing.network.git_servers import Repository
from cloudless.testing.soak import chaos_seed
from cloudless.testing.waiting import until

DURATION_S = 60 * int(os.environ.get("ENDURANCE_MINUTES", "60"))
STEPS = 4
SEED = chaos_seed()

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(DURATION_S + 1800)]


def log(line):
    print(time.strftime("%T"), line, flush=True)


def remove_project(fabric, namespace):
    """Each measurement then finds the fabric with the same resources."""
    kinds = "apps", "workloads", "services", "volumesnapshots", "volumes", "configmaps", "secrets", "networkpolicies"

    def left():
        for kind in kinds:
            fabric.ctl("-n", namespace, "delete", kind, "--all", "--yes", "--erase-data", check=False)
        return [(kind, each) for kind in (*kinds, "replicas") for each in fabric.get(kind, "-n", namespace)]

    until(left, lambda found: not found, what=f"the removal of {namespace}", timeout_s=300, poll_s=3)
    fabric.ctl("image", "prune", "--unused-for=0s")


def rotate_root(fabric):
    fabric.ctl("cluster", "ca", "rotate")
    until(lambda: fabric.ctl("cluster", "ca", "finish"), timeout_s=300, poll_s=5, retry=(CloudlessError,))


def test_the_guarantees_hold_and_the_footprint_levels_off(tmp_path):
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    log(f"CHAOS_SEED={SEED}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-data-"))
    root.chmod(0o711)
    https_port, absent = free_port(), threading.Event()
    with ExitStack() as stack:
        registry = stack.enter_context(running(DebianRegistry(tmp_path / "registry")))
        s3 = stack.enter_context(external_s3(tmp_path / "s3"))
        s3.create_bucket("backups")
        stack.enter_context(dag_images(tmp_path))
        plans = setting.plans(registry, https_port=https_port)
        fabric = stack.enter_context(
            running_fabric(
                root,
                tag="clend",
                agents=plans,
                coordinators=3,
                coordinator_settings=setting.SETTINGS | {"listen-http": "127.0.0.1:0"},
                isolated=True,
                in_process_ctl=True,
                programs=setting.programs(tmp_path / "bin"),
            )
        )
        residents = Residents(fabric, tmp_path, s3)
        residents.move_in(registry)
        notes, stage = Repository(tmp_path / "notes"), setting.EnduranceStage(fabric, plans, registry, "", absent)
        residents.follow(notes, stack.enter_context(stage.serve_git(notes)), registry)
        visitor = Visitor(https_port, fabric.ctl("cluster", "ca", "bundle").stdout, absent)
        stack.enter_context(visitor.visiting())
        counts, samples, began_s, is_rotated = Counter(), [], time.monotonic(), False
        for number in itertools.count():
            if fabric.leader() != FIRST:  # so that the measured coordinator has a leader's work
                fabric.ctl("cluster", "transfer-leader", FIRST)
            collect_batch = residents.start_batch(number)
            stage = setting.EnduranceStage(fabric, plans, registry, f"shop{number}", absent)
            (directory := tmp_path / stage.namespace).mkdir()
            counts += sequence.run(stage, directory, 100 * SEED + number, steps=STEPS, trace=log)
            collect_batch()
            remove_project(fabric, stage.namespace)
            residents.check_data()
            residents.check_credentials()
            residents.check_problems()
            assert visitor.breaches == []
            samples.append(footprint.measure(fabric))
            log(f"after {len(samples)} projects:\n{footprint.table(samples)}")
            passed = (time.monotonic() - began_s) / DURATION_S
            if passed >= 1 and len(samples) >= footprint.SAMPLES_MIN and is_rotated:
                break
            if passed >= 1 / 3 and not is_rotated:
                rotate_root(fabric)
                is_rotated = True
        with operator_api(fabric, tmp_path / "ca.pem") as api:
            runs = residents.check_dag(api)
    turned = {kind: len(values) for kind, values in residents.credentials.items()}
    turned["ingress certificate"] = len(visitor.certificates)
    log(f"{runs} DAG runs, {visitor.answers} pages, operations {dict(counts)}, credentials {turned}")
    assert visitor.breaches == []
    assert [kind for kind, count in turned.items() if count < 2] == []
    assert footprint.growing(samples) == []
    shutil.rmtree(root)
