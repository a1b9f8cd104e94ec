"""What `compose up -d` waits for."""

from cloudless.api.v1 import spec_pb2, types_pb2
from cloudless.ctl.app import App
from cloudless.ctl.commands.compose.started import Watch


def running(name, *needs):
    workload = types_pb2.Workload(metadata={"name": name}, spec={"depends_on": needs})
    workload.status.MergeFrom(types_pb2.WorkloadStatus(phase=types_pb2.WORKLOAD_PHASE_AVAILABLE, desired=1, ready=1))
    return workload


def test_a_migration_that_runs_again_is_awaited_although_its_dependent_still_runs():
    need = spec_pb2.Dependency(workload="migrate", condition=spec_pb2.DEPENDENCY_CONDITION_COMPLETED)
    migrate, web = running("migrate"), running("web", need)
    watch = Watch(App(environment={}), {"migrate", "web"})
    assert len(watch.pending([migrate, web], [])) == 1
    assert Watch(App(environment={}), {"migrate"}).pending([migrate, web], []) == []

    migrate.status.completed = 1
    assert watch.pending([migrate, web], []) == []
