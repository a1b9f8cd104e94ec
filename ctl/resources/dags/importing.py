"""Imports DAG files with the settings that their tasks get, and reports where that was not possible."""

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
    """Imports DAG files here or in a job. `stated` are the image's defaults. `settings` is None if the fabric must not
    be asked."""

    app: App
    files: Sequence[str]
    stated: Mapping[str, str]
    settings: Settings | None

    def imported(self, here: Callable[..., Imported] | None, image: Callable[[], PinnedImage] | None) -> Imported:
        """Imports the files with `here` if it is given, and returns the result. Only a node gets the values of secrets,
        and has the project at its real path, so files that need either are imported again in a job. Raises
        CloudlessError."""
        if here is not None:
            shell = self._shell()
            found = here(self.files, shell | dict(self._known.config_maps.get(SETTINGS, {})), self._given(shell))
            lacking = described(self._known.confidential(found.reads))
            if not (lacking := lacking + (["the project's own path"] if found.has_local_path else [])):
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
        """Returns the names of the variables that the fabric gives to tasks."""
        return [mark.removeprefix(ENV) for mark in self._known.marks([f"{ENV}*"])]

    def _shell(self) -> dict[str, str]:
        """Returns the shell's variables, without Airflow's settings and without those that would hide a value that
        tasks get."""
        variables = (PREFIXES[VARIABLES] + key for key in self._known.config_maps.get(VARIABLES, ()))
        taken = {
            name for setting in (*self._provided(), *self.stated, *variables) for name in (setting, setting.upper())
        }
        own = self.app.environment.items()
        return {
            name: value for name, value in own if name not in taken and not name.startswith(("AIRFLOW__", "PYTHON"))
        }

    def _given(self, shell: Mapping[str, str]) -> dict[str, object]:
        """Returns the input of the import: the Airflow variables, and the names of the provided and the confidential
        settings."""
        connections = [name for name in shell if name.startswith("AIRFLOW_CONN_")]
        return {
            "variables": dict(self._known.config_maps.get(VARIABLES, {})),
            "provided": self._provided(),
            "confidential": [*(mark.removeprefix(ENV) for mark in self._known.confidential()), *connections],
        }

    def _checked(self, found: Imported, shell: Mapping[str, str]) -> Imported:
        """Returns the result after warning of settings that tasks will lack. Raises FailedPrecondition if a DAG holds a
        secret."""
        if found.leaks:
            raise FailedPrecondition(
                f"the value of {listed(described(found.leaks))} would be stored in a workflow, which viewers can read",
                reason="SecretInWorkflow",
                remedy="read it inside a task or a template instead; if it is no secret, move it to the config map",
            )
        names = [read.removeprefix(ENV) for read in found.reads if read.startswith(ENV)]
        if own := [name for name in names if name in shell and name not in _OF_ANY_PROCESS]:
            remedy = f"put it into the config map or secret `{SETTINGS}`, or unset it"
            self._warn(f"the DAG files read {listed(own)} of your shell, which tasks do not get; {remedy}")
        absent = [
            read for read in found.reads if "*" not in read and read.partition(":")[2] not in (*shell, *self.stated)
        ]
        if self.settings is None and absent:
            self._warn(f"the fabric is not asked, so the DAG files are read without {listed(described(absent))}")
        return found

    def _warn(self, text: str) -> None:
        self.app.note(table.safe(f"warning: {text}"))
