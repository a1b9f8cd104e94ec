"""Two Compose apps share a host on a real fabric. Only their image names their port."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import yaml

from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_web_image
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.network.ingress_node import ask, require_haproxy

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(600)]

IMAGE = "cloudless.local/web:demo"
WEB = {"image": IMAGE, "restart": "always", "stop_grace_period": "1s"}
SHARE = "cloudless.dev/share-hosts-with"
SHOP = {
    "services": {  # separate networks, so a policy must open the port
        "web": WEB | {"labels": {"traefik.http.routers.web.rule": "Host(`site.test`)", SHARE: "blog"}},
        "db": WEB | {"networks": ["back"]},
    },
    "networks": {"back": {}},
}
VIRTUAL = {"VIRTUAL_HOST": "site.test", "VIRTUAL_PATH": "/blog/", "VIRTUAL_DEST": "/"}
BLOG = {"services": {"web": WEB | {"environment": VIRTUAL, "labels": {SHARE: "shop"}}}}


@pytest.mark.soak
def test_apps_share_a_host_at_the_port_of_their_image(tmp_path: Path) -> None:
    require_containerd()
    require_haproxy()
    port = free_port()
    settings = {"ingress-listen": f"127.0.0.1:{port}", "ingress-https-listen": f"127.0.0.1:{free_port()}"}
    node = AgentPlan("n1", 1, runtimes=("containerd",), labels={INGRESS_LABEL: "true"}, settings=settings)
    build_web_image(tmp_path / "web.tar", IMAGE)
    with running_fabric(tmp_path, tag="clsite", agents=[node], in_process_ctl=True) as fabric:
        fabric.ctl("image", "import", str(tmp_path / "web.tar"))
        for name, project in (("shop", SHOP), ("blog", BLOG)):
            (file := tmp_path / f"{name}.yaml").write_text(yaml.safe_dump({"name": name, **project}))
            fabric.ctl("-n", name, "compose", "-f", str(file), "up", "-d")

        def both_answer() -> bool:
            shop, blog = (asyncio.run(ask(port, "site.test", path)).body for path in ("/", "/blog/"))
            return b"shop-web" in shop and b"blog-web" in blog

        fabric.wait_for(both_answer, what="both apps", timeout_s=180, retry=(OSError, IndexError))
