"""Writes a release's software bill of materials, in CycloneDX's format.

`tools` runs it as a script, with the version as its argument and the pins of each architecture as its input.
"""

import json
import sys
import uuid
from collections.abc import Iterable, Mapping

from cyclonedx.contrib.license.factories import LicenseFactory
from cyclonedx.model import HashAlgorithm, HashType, Property
from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.output.json import JsonV1Dot6
from packageurl import PackageURL


def document(version: str, by_architecture: Mapping[str, Iterable[Mapping[str, str]]]) -> str:
    """Returns the bill of materials as JSON. A component has the property `cloudless:architecture` once for each bundle
    that contains it."""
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
        for pin in described:
            url = PackageURL.from_string(pin["purl"])
            part = Component(
                name=url.name,
                version=url.version,
                purl=url,
                bom_ref=pin["purl"],
                licenses=[licenses.make_from_string(pin["license"])] if "license" in pin else [],
                hashes=[HashType(alg=HashAlgorithm.SHA_256, content=pin["sha256"])],
            )
            part = parts.setdefault(pin["purl"], part)
            part.properties.add(Property(name="cloudless:architecture", value=architecture))
    bom = Bom(components=parts.values(), serial_number=uuid.uuid4())
    bom.metadata.component = product
    bom.register_dependency(product, parts.values())
    return str(JsonV1Dot6(bom).output_as_string(indent=1)) + "\n"


if __name__ == "__main__":
    sys.stdout.write(document(sys.argv[1], json.load(sys.stdin)))
