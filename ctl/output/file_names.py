"""Names a project's resources as its Compose file does: `workload/shop-web` is `service web`."""

import os
import re
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label

if TYPE_CHECKING:
    from cloudless.manifest.compose_model import ComposeModel

_COMMAND: Final = re.compile(r"(cloudlessctl [^`;\n]*)")
# The note that a directory "becomes volume/NAME" tells the user that name.
_RESOURCE: Final = re.compile(
    r"(?<![\w/-])(?<!becomes )(workload|service|volume|ingress)[/ ](?:[a-z0-9-]+/)?([a-z0-9-]*[a-z0-9])"
)
_WORDS: Final = {"updated": "configured"}
_HELPERS: Final = ("ConfigMap", "Secret", "NetworkPolicy")  # the file has no such parts, and their services change too


class FileNames:
    """Maps resource names to their names in the Compose file. Names that it has not learnt stay as they are."""

    def __init__(self) -> None:
        self._names: dict[tuple[str, str], str] = {}  # by the resource's kind in lower case, and its name

    def learn(self, kind: str, resources: Iterable[Any]) -> None:
        """Learns the names of workloads, services or ingresses from their documents or API records."""
        for resource in resources:
            name, service = resource.metadata.name, resource.metadata.labels.get(COMPOSE_SERVICE)
            if kind == "Ingress" and (host := next((rule.host for rule in resource.spec.rules if rule.host), "")):
                self._names["ingress", name] = f"route {host}"
            elif kind in ("Workload", "Service") and service:
                self._names[kind.lower(), name] = f"service {service}"
                self._names.setdefault(("service", name), f"service {service}")

    def learn_volumes(self, model: ComposeModel) -> None:
        """Learns the project's named volumes, and those that hold a local directory or file such as ./data."""
        from cloudless.manifest.foreign.compose.storage.binds import volume_name

        for key, volume in model.section("volumes").items():
            self._names["volume", dns_label(str(volume.get("name") or f"{model.name}_{key}"))] = f"volume {key}"
        for service in model.services.values():
            for mount in mounts if isinstance(mounts := service.get("volumes"), list) else ():
                source = str(mount.get("source") if isinstance(mount, dict) else mount).partition(":")[0]
                for is_file in (False, True) if source.startswith((".", "~")) else ():
                    name = volume_name(model.name, os.path.normpath(source), is_file=is_file)
                    self._names["volume", name] = f"volume {source}"

    def reworded(self, text: str) -> str:
        """Returns the text with the file's names. A command in the text keeps the resource names, which it needs."""
        parts = _COMMAND.split(text)
        for position in range(0, len(parts), 2):
            parts[position] = _RESOURCE.sub(
                lambda found: self._names.get((found[1], found[2]), found[0]), parts[position]
            )
        return "".join(parts)

    def reworded_status(self, text: str) -> str:
        """Returns an app's status message with the file's names. That message names workloads without their kind."""
        named = re.sub(
            r"(?:^|(?<=[:,] ))[a-z0-9-]+(?=[:,;]|$)",
            lambda found: self._names.get(("workload", found[0]), found[0]),
            text,
        )
        return self.reworded(named)

    def volume(self, name: str) -> str:
        """Returns the file's name for a volume, or `name` if it is unknown."""
        return self._names.get(("volume", name), name).removeprefix("volume ")


def change_lines(changes: Iterable[tuple[str, str, str]], *, verbose: bool) -> Iterator[str]:
    """Yields a line for each part of the file that has changed, or with `verbose` for each resource.

    A change is a kind, a name and what became of it."""
    made = [change for change in changes if change[2] not in ("unchanged", "orphaned")]
    workloads = {name for kind, name, _ in made if kind == "Workload"}
    # Each Service knows the names of its peers, so all of them change when one comes or goes.
    has_new_peers = any(kind == "Service" and outcome != "updated" for kind, _, outcome in made)
    for kind, name, outcome in made:
        is_implied = kind == "Service" and (name in workloads or (has_new_peers and outcome == "updated"))
        if verbose or not (is_implied or kind in _HELPERS):
            yield f"{kind.lower()}/{name} {_WORDS.get(outcome, outcome)}"
