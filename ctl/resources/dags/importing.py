"""Has DAG files imported with the settings that their tasks get, and reports where that was not possible."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.airflow_runtime import SETTINGS, VARIABLES
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.resources.dags import interpreter
from cloudless.ctl.resources.dags.interpreter import Imported
from cloudless.ctl.resources.dags.summary import listed
from cloudless.errors import FailedPrecondition
from cloudless.manifest.built_images import PinnedImage
from cloudless.resources.workflow.airflow.imports import ENV, PREFIXES, Settings, described

_OF_AIRFLOW: Final = tuple(filter(None, PREFIXES.values()))
_OF_ANY_PROCESS: Final = ("HOME", "HOSTNAME", "PATH", "PWD")


@dataclass(frozen=True, slots=True)
class Importer:
    """`stated` are the image's defaults. `settings` is None if the fabric must not be asked."""

    app: App
    files: Sequence[str]
    stated: Mapping[str, str]
    settings: Settings | None

    def imported(self, here: Callable[..., Imported] | None, image: Callable[[], PinnedImage] | None) -> Imported:
        """Only a node gets the values of secrets, and has the project at its real path. Files that need either are
        imported again in a job. Raises CloudlessError."""
        if here is not None:
            shell = self._shell()
            found = here(self.files, shell | dict(self._known.config_maps.get(SETTINGS, {})), self._given(shell))
            lacking = described(self._known.confidential(found.reads))
            if not (lacking := lacking + ["the project's own path"] * found.has_local_path):
                return self._checked(found, shell)
            if image is None:
                self._warn(f"this command starts no job, so the DAG files are read without {listed(lacking)}")
                return self._checked(found, shell)
            self.app.note(table.safe(f"note: the DAG files read {listed(lacking)}, which only a job can get"))
        assert image is not None
        shell = {name: value for name, value in self._shell().items() if name.startswith(_OF_AIRFLOW)}
        return self._checked(
            interpreter.describe_in_job(self.app, image(), self.files, shell, self._given(shell)), shell
        )

    @property
    def _known(self) -> Settings:
        return self.settings or Settings()

    def _provided(self) -> list[str]:
        return [each.removeprefix(ENV) for each in self._known.marks([f"{ENV}*"])]

    def _shell(self) -> dict[str, str]:
        """Without Airflow's settings on this machine, and without what would hide a value that tasks get."""
        variables = (PREFIXES[VARIABLES] + key for key in self._known.config_maps.get(VARIABLES, ()))
        taken = {name for each in (*self._provided(), *self.stated, *variables) for name in (each, each.upper())}
        own = self.app.environment.items()
        return {name: each for name, each in own if name not in taken and not name.startswith(("AIRFLOW__", "PYTHON"))}

    def _given(self, shell: Mapping[str, str]) -> dict[str, object]:
        connections = [name for name in shell if name.startswith("AIRFLOW_CONN_")]
        return {
            "variables": dict(self._known.config_maps.get(VARIABLES, {})),
            "provided": self._provided(),
            "confidential": [*(each.removeprefix(ENV) for each in self._known.confidential()), *connections],
        }

    def _checked(self, found: Imported, shell: Mapping[str, str]) -> Imported:
        if found.leaks:
            raise FailedPrecondition(
                f"the value of {listed(described(found.leaks))} would be stored in a workflow, which viewers can read",
                reason="SecretInWorkflow",
                remedy="read it inside a task or a template instead; if it is no secret, move it to the config map",
            )
        names = [each.removeprefix(ENV) for each in found.reads if each.startswith(ENV)]
        if own := [name for name in names if name in shell and name not in _OF_ANY_PROCESS]:
            remedy = f"put it into the config map or secret `{SETTINGS}`, or unset it"
            self._warn(f"the DAG files read {listed(own)} of your shell, which tasks do not get; {remedy}")
        absent = [
            each for each in found.reads if "*" not in each and each.partition(":")[2] not in (*shell, *self.stated)
        ]
        if self.settings is None and absent:
            self._warn(f"the fabric is not asked, so the DAG files are read without {listed(described(absent))}")
        return found

    def _warn(self, text: str) -> None:
        self.app.note(table.safe(f"warning: {text}"))
