"""The engine maps partition keys as Airflow's own mappers do."""

import itertools
import json
import subprocess
from pathlib import Path

from cloudless import airflow_runtime
from cloudless.testing.airflow.fabric import require_airflow
from cloudless.testing.airflow.server import PYTHON
from cloudless.workflow.engine.schedules import partition_mappers


def outcome(described, key):
    mapper = partition_mappers.parse(json.dumps(described))
    try:
        keys, window = partition_mappers.apply(mapper, key)
    except ValueError:
        return None
    enough = next(count for count in itertools.count() if mapper.is_complete(list(window)[:count], window))
    return [sorted(keys), sorted(window), enough]


def test_keys_windows_and_errors_are_those_of_airflow(tmp_path):
    require_airflow()
    script, output = Path(__file__).with_name("airflow_mapper_cases.py"), tmp_path / "cases.json"
    (tmp_path / "runtime").symlink_to(Path(airflow_runtime.__file__).parent)
    subprocess.run([PYTHON, "-IB", script, tmp_path, output], env={"HOME": str(tmp_path)}, check=True)
    cases = json.loads(output.read_text())
    assert sum(expected is not None for *_, expected in cases) > 1000
    for described, key, expected in cases:
        assert outcome(described, key) == expected, (described, key)
