"""Apps in the usual states, for the screenshots of the console. The browser tests create their own."""

from __future__ import annotations

from typing import Any, Final

import yaml

from cloudless.dev.fabric import LocalFabric
from cloudless.testing.browser.console_fabric import IMAGE

_WEB: Final = {"image": IMAGE, "stop_grace_period": "1s", "restart": "always", "expose": [8080], "mem_limit": "64m"}
_DATABASE: Final = {**_WEB, "volumes": ["data:/data"]}
_SERVICES: Final[dict[str, dict[str, Any]]] = {
    "photos": {"server": _WEB, "thumbnails": _WEB, "database": _DATABASE},
    "wiki": {"server": _WEB},
    "music": {"server": _WEB, "scanner": _WEB},
}


def seed_apps(fabric: LocalFabric, *, webhook: str) -> None:
    fabric.ctl("notify", "add", "ops", webhook)
    fabric.ctl("label", "node", "nas", "ingress.cloudless.io/enabled=true")
    for name, services in _SERVICES.items():
        project = {"name": name, "services": services, "volumes": {"data": {}} if "database" in services else {}}
        (directory := fabric.directory / "apps" / name).mkdir(parents=True)
        (file := directory / "compose.yaml").write_text(yaml.safe_dump(project))
        fabric.ctl("compose", "-f", str(file), "up", "-d", "--wait", "-n", name)
        ingress = {
            "apiVersion": "cloudless.dev/v1",
            "kind": "Ingress",
            "metadata": {"name": name, "namespace": name},
            "spec": {"rules": [{"host": f"{name}.home.arpa", "service": f"{name}-server", "port": 8080}]},
        }
        fabric.ctl("apply", "-f", "-", stdin=yaml.safe_dump(ingress))
