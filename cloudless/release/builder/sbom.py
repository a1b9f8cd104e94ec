"""Writes a release's software bill of materials, in CycloneDX's format."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Mapping
from importlib.metadata import distributions
from pathlib import Path
from typing import Any

from cyclonedx.contrib.license.factories import LicenseFactory
from cyclonedx.model import HashAlgorithm, HashType, Property
from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.output.json import JsonV1Dot6
from packageurl import PackageURL


def components(conda: Iterable[Mapping[str, Any]], packages: Path) -> list[dict[str, str]]:
    """Describes conda records, and the Python distributions in a directory."""
    found = []
    for record in conda:
        where = {"channel": "conda-forge", "subdir": record["subdir"], "build": record["build"]}
        url = PackageURL("conda", None, record["name"], record["version"], where)
        found.append({"purl": str(url), "license": record.get("license", ""), "sha256": record["sha256"]})
    for distribution in distributions(path=[str(packages)]):
        fields = distribution.metadata
        classified = [each for each in fields.get_all("Classifier", []) if each.startswith("License ::")]
        named = [*fields.get_all("License-Expression", []), *(each.rpartition(":: ")[2] for each in classified)]
        named += [each for each in fields.get_all("License", []) if "\n" not in each]  # or else the whole text
        url = PackageURL("pypi", None, distribution.name, distribution.version)
        found.append({"purl": str(url), "license": next(iter(named), "")})
    return found


def document(version: str, by_architecture: Mapping[str, Iterable[Mapping[str, str]]]) -> str:
    """Each component has the property `cloudless:architecture` once for each bundle that contains it."""
    licenses = LicenseFactory()
    product = Component(
        name="cloudless",
        version=version,
        type=ComponentType.APPLICATION,
        bom_ref="cloudless",
        licenses=[licenses.make_from_string("Apache-2.0")],
    )
    parts: dict[str, Component] = {}
    for architecture, described in by_architecture.items():
        for each in described:
            url = PackageURL.from_string(each["purl"])
            part = Component(
                name=url.name,
                version=url.version,
                purl=url,
                bom_ref=each["purl"],
                licenses=[licenses.make_from_string(each["license"])] if each["license"] else [],
                hashes=[HashType(alg=HashAlgorithm.SHA_256, content=each["sha256"])] if "sha256" in each else [],
            )
            part = parts.setdefault(each["purl"], part)
            part.properties.add(Property(name="cloudless:architecture", value=architecture))
    bom = Bom(components=parts.values(), serial_number=uuid.uuid4())
    bom.metadata.component = product
    bom.register_dependency(product, parts.values())
    return str(JsonV1Dot6(bom).output_as_string(indent=1)) + "\n"
