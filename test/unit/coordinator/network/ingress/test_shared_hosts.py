"""Two namespaces share a host only if both say so."""

from __future__ import annotations

import pytest

from cloudless.coordinator.network.ingress.ownership import check_claim
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists
from cloudless.manifest import Source, parse
from cloudless.resources.ingress.model import Ingress, IngressRule, IngressSpec


def spec(hosts, path, *sharers):
    rules = tuple(IngressRule(host=host, path=path, service="web") for host in hosts.split(","))
    return IngressSpec(rules, share_hosts_with=sharers)


@pytest.mark.parametrize(
    ("of_shop", "of_blog", "reason"),
    [
        (spec("a.org", "/", "blog"), spec("a.org", "/blog", "shop"), ""),
        (spec("*.a.org", "/", "blog"), spec("*.a.org", "/blog", "shop"), ""),
        (spec("a.org", "/"), spec("a.org", "/blog", "shop"), "HostTaken"),
        (spec("a.org", "/", "blog"), spec("a.org", "/blog"), "HostTaken"),
        (spec("a.org", "/", "blog"), spec("a.org", "/", "shop"), "RouteTaken"),
        (spec("", "/", "blog"), spec("", "/blog", "shop"), "HostTaken"),
        (spec("*.a.org", "/", "blog"), spec("*.a.org,x.a.org", "/blog", "shop"), "HostTaken"),
        (spec("*.a.org,x.a.org", "/", "blog"), spec("*.a.org", "/blog", "shop"), "HostTaken"),
    ],
)
def test_a_host_is_shared_only_by_agreement_and_for_other_paths(of_shop, of_blog, reason):
    try:
        check_claim({("shop", "web"): Ingress(Metadata("web", "shop"), of_shop)}, ("blog", "web"), of_blog)
    except AlreadyExists as error:
        refused = error.reason
    else:
        refused = ""
    assert refused == reason


def test_a_label_shares_the_hosts_of_a_compose_service():
    labels = "{traefik.http.routers.web.rule: 'Host(`a.org`)', cloudless.dev/share-hosts-with: 'blog, wiki'}"
    parsed = parse([Source("compose.yaml", f"services: {{web: {{image: a, expose: [80], labels: {labels}}}}}")])
    assert [each.spec.share_hosts_with for each in parsed.rest] == [("blog", "wiki")]
