"""Handles the project's reverse proxy in `compose` commands. It has no replica: its ProxyConfig stands for it."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from cloudless.core.translated.compose_names import label_value
from cloudless.ctl.commands.compose.project import Project
from cloudless.deploy.compose_apps import service_of
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.api.v1 import proxyconfig_pb2


def _configs(project: Project) -> list[proxyconfig_pb2.ProxyConfig]:
    """Returns the project's ProxyConfigs that name a proxy program."""
    return [config for config in project.listed("ProxyConfig") if config.spec.program]


def _unrecorded(project: Project, names: Sequence[str]) -> list[str]:
    """Returns the named services that are proxies, but for which an earlier release stored nothing."""
    from cloudless.manifest.foreign.compose.proxy_labels.proxies import program_of

    images = {name: str(project.model.services.get(name, {}).get("image", "")) for name in names if project.has_file}
    found = [name for name, image in images.items() if program_of(image)]
    if not found or all(ingress.spec.HasField("proxy") for ingress in project.listed("Ingress")):
        return []
    running = {service.name for service in project.deployed()}
    return [name for name in found if name not in running]


def refuse_unrecorded(project: Project, names: Sequence[str]) -> None:
    """Raises FailedPrecondition if a name is that of a proxy whose routes do not depend on it yet."""
    for name in _unrecorded(project, names):
        raise FailedPrecondition(
            f"the fabric's ingress does the work of {name}, so its routes still answer",
            reason="ProxyReplaced",
            remedy=f"to close them, run `cloudlessctl compose up -d` once, and then `cloudlessctl compose down {name}`",
        )


def refuse_stop(project: Project, names: Sequence[str]) -> str:
    """Raises FailedPrecondition if the command would stop only the proxy, or names it. Otherwise returns a note if the
    proxy's routes go on."""
    refuse_unrecorded(project, names)
    for config in _configs(project):
        name = service_of(config)
        what = f"the fabric's ingress does the work of {name} and does not stop, so its routes still answer"
        remedy = f"to close them: cloudlessctl compose down {name}"
        if name in map(label_value, names) or not (names or project.deployed()):
            raise FailedPrecondition(f"{what}; nothing was stopped", reason="ProxyReplaced", remedy=remedy)
        if not names:
            return f"note: {what} for the other projects that use it; {remedy}"
    return ""


def refuse_start(project: Project, names: Sequence[str]) -> None:
    """Raises FailedPrecondition if a name is that of the proxy."""
    for name in (service_of(config) for config in _configs(project) if service_of(config) in map(label_value, names)):
        raise FailedPrecondition(
            f"the fabric's ingress does the work of {name}, so there is no container to start",
            reason="ProxyReplaced",
            remedy=f"to apply its changed settings: cloudlessctl compose up -d {name}",
        )
