"""An app's webhook behind the real proxy, with a certificate from ACME and no `listen.http`."""

import hmac
import json
import re
import ssl

import httpx
import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.fabric import running_fabric
from cloudless.testing.network.pebble import running_pebble

HOST, BODY = "hooks.example.org", b'{"ref": "refs/heads/main"}'


@pytest.mark.soak
def test_a_client_that_trusts_only_the_public_ca_reaches_the_webhook_and_nothing_else(tmp_path):
    https = free_port()
    with running_pebble(tmp_path / "pebble", lifetime_s=3600) as pebble:
        pebble.point(HOST, "127.0.0.1")
        listen = {"ingress-listen": f"127.0.0.1:{pebble.http_port}", "ingress-https-listen": f"127.0.0.1:{https}"}
        agent = AgentPlan("edge", 1, runtimes=("process",), labels={INGRESS_LABEL: "true"}, settings=listen)
        acme = {re.sub("_+", "-", name): str(value).replace("True", "true") for name, value in pebble.settings.items()}
        trust = ssl.create_default_context(cadata=pebble.root_pem())
        with (
            running_fabric(
                tmp_path, tag="clhook", agents=[agent], with_containerd=False, coordinator_settings=acme
            ) as fabric,
            httpx.Client(verify=trust, trust_env=False, headers={"Host": HOST}) as client,
        ):
            follow = ("app", "follow", "--no-wait")
            secret = fabric.ctl(*follow, "shop", "https://127.0.0.1:1/a.git", "--webhook-host", HOST).stdout.split()[-1]
            other = fabric.ctl(*follow, "wiki", "https://127.0.0.1:1/b.git", "--webhook").stdout.split()[-1]

            def post(path, key):
                signature = {"X-Hub-Signature-256": "sha256=" + hmac.digest(key.encode(), BODY, "sha256").hex()}
                url = f"https://127.0.0.1:{https}{path}"
                return client.post(url, content=BODY, headers=signature, extensions={"sni_hostname": HOST})

            fabric.wait_for(
                lambda: post("/git/default/shop", secret).raise_for_status(),
                what="the webhook",
                retry=(httpx.HTTPError,),
            )
            assert "notifiedAtMs" in json.dumps(json.loads(fabric.ctl("get", "app", "shop", "-o", "json").stdout))
            assert post("/git/default/shop", other).status_code == 401
            for path in ("/git/default/wiki", "/git/default/shop/x", "/console/login", "/v1/nodes", "/"):
                assert post(path, other).status_code == 404, path
