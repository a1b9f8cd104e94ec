"""Runs the long tests in named parts. A part is stopped and fails after 30 minutes, and `endurance` after 90."""

from __future__ import annotations

import argparse
import itertools
import os
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from cloudless.testing.airflow import reference
from cloudless.testing.runner import gate
from cloudless.testing.runner.parts import PYTEST, Part, in_workers, run, select

LIMIT_S: Final = 30 * 60
# The sizes below aim at half of the limit on two cores.
_FUZZ_CPU_S: Final = LIMIT_S
_SHARDS: Final = {"unit": 2, "scenarios": 4, "fabrics": 8}
# By name: the module and its flags, the variable for the number of seeds, its default, and the seeds of one part.
_SIMULATIONS: Final = {
    "sim-raft": (("sim_raft",), "SOAK_RAFT_SEEDS", 20_000, 2500),
    "sim-tables": (("sim_raft", "--tables"), "SOAK_TABLE_SEEDS", 5000, 1000),
    "sim-fabric": (("sim", "--keep-going"), "SOAK_SEEDS", 5200, 500),
    "sim-volumes": (("sim", "--volumes", "--keep-going"), "SOAK_VOLUME_SEEDS", 1000, 250),
    "sim-apps": (("sim", "--apps", "--keep-going"), "SOAK_APP_SEEDS", 500, 170),
    "sim-changes": (("changes",), "SOAK_CHANGE_SEEDS", 200, 200),
    "sim-storage": (("sim_storage",), "SOAK_STORAGE_SEEDS", 2000, 400),
    "sim-workflows": (("sim_workflow",), "SOAK_WORKFLOW_SEEDS", 2000, 400),
    "sim-year": (("sim_year",), "SOAK_YEAR_SEEDS", 100, 100),
}
_ROOT: Final = Path(__file__).resolve().parents[3]
_SOAK: Final = {"SOAK": "1"}


def parts(workers: int, fabrics: int, environment: Mapping[str, str]) -> list[Part]:
    """Raises ValueError if a variable is not a positive number."""
    return [
        *_tests(workers, fabrics, environment),
        *_examples(),
        Part(
            "endurance",
            "an hour of changes and faults on a real fabric with steady work",
            (*PYTEST, "-s", "test/chaos/check_endurance.py"),
            gate.all_series(environment),
            limit_s=3 * LIMIT_S,
        ),
        *_fuzzing(workers, environment),
        *_simulations(workers, environment),
    ]


def _tests(workers: int, fabrics: int, environment: Mapping[str, str]) -> Iterator[Part]:
    """Every test of the gate with all its repetitions, and the tests that only run here."""
    variables = _SOAK | gate.all_series(environment)
    peers = ("scripts/build-victorialogs",), ("scripts/build-pebble",)
    for name, purpose, command, set_up in (
        ("unit", "unit and property tests with all examples", in_workers(workers, *gate.FAST), ()),
        ("scenarios", "simulated scenarios, all mutants, and fuzz tests", in_workers(workers, *gate.SIMULATED), ()),
        ("fabrics", "real components, with all variations", in_workers(fabrics, *gate.FABRICS), peers),
    ):
        for number in range(1, _SHARDS[name] + 1):
            yield Part(f"{name}-{number}", purpose, (*command, f"--shard={number}/{_SHARDS[name]}"), variables, set_up)
    installer, docker = gate.MACHINES
    # It builds a release, which downloads packages. The machines that it boots have their own network.
    yield Part("installer", "installations on a booted machine", (*PYTEST, "--host-network", installer), variables)
    yield Part("docker", "the Compose cluster on Docker", (*PYTEST, docker), variables)
    rounds = _number(environment, "SOAK_ROUNDS", 5)
    # The store's own default is more rounds than these.
    repeated = [name for name in _files("test/chaos/test_*.py", "CHAOS_ROUNDS") if "store_kill" not in name]
    for number, file in enumerate(repeated, 1):
        with_rounds = variables | {"CHAOS_ROUNDS": str(rounds)}
        yield Part(f"chaos-{number}", f"{rounds} rounds of {file}", (*PYTEST, file), with_rounds)


def _examples() -> Iterator[Part]:
    yield Part("pipeline", "examples/pipeline on a real fabric", (*PYTEST, "test/examples/check_pipeline.py"))
    home = str(Path.home() / ".cache/cloudless-tests/airflow-reference")  # never below /tmp: see `reference.ISOLATED`
    yield Part(
        "airflow-1",
        "Airflow's example DAGs under Airflow",
        (*reference.ISOLATED, reference.PREPARE, sys.executable, "-m", reference.__name__, home),
        set_up=(("rm", "-rf", home), ("mkdir", "-p", home)),
    )
    offline = "unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$0" "$@"'
    yield Part(
        "airflow-2",
        "the same DAGs on a real fabric; needs the results of airflow-1",
        (*offline, *PYTEST, "-s", "test/examples/check_airflow.py"),
        {"AIRFLOW_REFERENCE": home},
        set_up=(("ls", f"{home}/airflow.db"),),
    )
    yield Part("airflow-3", "images of DAG files", (*PYTEST, "test/examples/check_dag_images.py"))


def _fuzzing(workers: int, environment: Mapping[str, str]) -> Iterator[Part]:
    seconds = _number(environment, "SOAK_FUZZ_SECONDS", 600)
    files, size = _files("test/fuzz/test_fuzz_*.py"), max(1, _FUZZ_CPU_S // seconds)
    for number, first in enumerate(range(0, len(files), size), 1):
        chosen = files[first : first + size]
        names = ", ".join(Path(file).stem.removeprefix("test_fuzz_") for file in chosen)
        command = *PYTEST, f"-n{workers}", "--dist=worksteal", "--hypothesis-profile=ci", *chosen
        yield Part(f"fuzz-{number}", f"{seconds} s each: {names}", command, _SOAK | {"FUZZ_SECONDS": str(seconds)})
    yield Part(
        "sanitizers",
        "fuzzing of the C code under sanitizers",
        (*PYTEST, *_files("test/unit/**/test*_memory.py"), "-k", "test_no_invalid_memory_access"),
        _SOAK | {"FUZZ_SECONDS": str(_number(environment, "FUZZ_SECONDS", 60))},
    )


def _simulations(workers: int, environment: Mapping[str, str]) -> Iterator[Part]:
    for name, ((module, *flags), variable, default, size) in _SIMULATIONS.items():
        seeds = _number(environment, variable, default)
        program = sys.executable, "-m", f"cloudless.testing.{module}", *flags, f"--jobs={workers}"
        for number, (first, end) in enumerate(itertools.pairwise((*range(0, seeds, size), seeds)), 1):
            command = *program, f"--first={first}", f"--seeds={end - first}"
            yield Part(f"{name}-{number}", f"seeds {first} to {end - 1}", command)


def _files(pattern: str, containing: str = "") -> list[str]:
    return sorted(str(file.relative_to(_ROOT)) for file in _ROOT.glob(pattern) if containing in file.read_text())


def _number(environment: Mapping[str, str], name: str, default: int) -> int:
    try:
        return gate.positive(environment.get(name) or str(default))
    except argparse.ArgumentTypeError as error:
        raise ValueError(f"{name}: {error}") from None


def main() -> int:
    parser = gate.command_line("scripts/soak", __doc__)
    parser.add_argument("names", nargs="*", metavar="PART", help="such as fabrics-2, or fabrics for the whole series")
    given = parser.parse_args()
    try:
        known = parts(given.workers, given.fabrics, os.environ)
        chosen = select(known, given.names) if given.names else known
    except ValueError as error:
        parser.error(str(error))
    if given.list:
        print(*(f"{part.name:18}{part.purpose}" for part in chosen), sep="\n")
        return 0
    if not given.names:
        print(f"All {len(known)} parts take many hours. `scripts/soak --list` names them, for `make soak ONLY=PART`.")
    gate.prepare_process()
    os.environ.pop("FUZZ_SECONDS", None)  # it is for the sanitizers, and would also prolong every other fuzz test
    return run(chosen, repeat="make soak ONLY=", keep_going=True, limit_s=LIMIT_S)


if __name__ == "__main__":
    sys.exit(main())
