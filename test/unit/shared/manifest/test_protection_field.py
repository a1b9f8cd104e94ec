"""`protection: none` in every kind of source."""

import pytest

from cloudless.manifest import Source, parse

CLAIM = "metadata: {name: data, annotations: {cloudless.dev/protection: VALUE}}, spec: {}"
POD = "{metadata: {labels: {a: b}}, spec: {containers: [{name: db, image: db:1}]}}"
SOURCES = {
    "a manifest": "{apiVersion: cloudless.dev/v1, kind: Volume, metadata: {name: data}, spec: {protection: VALUE}}",
    "Compose": "{services: {db: {image: a, volumes: [d:/a]}}, volumes: {d: {x-cloudless: {protection: VALUE}}}}",
    "a claim": f"{{apiVersion: v1, kind: PersistentVolumeClaim, {CLAIM}}}",
    "a claim template": (
        "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {serviceName: db, "
        f"selector: {{matchLabels: {{a: b}}}}, template: {POD}, volumeClaimTemplates: [{{{CLAIM}}}]}}}}"
    ),
}


@pytest.mark.parametrize("text", SOURCES.values(), ids=SOURCES)
def test_it_reaches_the_volume_and_a_mistyped_value_is_refused(text):
    parsed = parse([Source("compose.yaml" if "services" in text else "-", text.replace("VALUE", "none"))])
    templates = (each.persistent.per_replica for one in parsed.manifests for each in one.spec.volumes)
    volumes = (each.spec for each in parsed.documents if each.kind.name == "Volume")
    assert [each.protection for each in (*templates, *volumes) if each] == ["none"], parsed.problems
    assert "'never' is not known" in str(parse([Source("-", text.replace("VALUE", "never"))]).problems)
