"""A port that is taken from the image is stored under a placeholder number."""

import pytest

from cloudless.api.v1 import service_pb2 as pb
from cloudless.ctl.resources.service.resource import _ports


@pytest.mark.parametrize(
    ("name", "known", "shown"),
    [
        ("image-port", [3000, 0], "3000/TCP,all"),
        ("image-port", [], "image/TCP,all"),
        ("image-port", [80, 3000], "image/TCP,all"),
        ("high", [3000], "65535/TCP,all"),
    ],
)
def test_the_port_of_the_image_is_shown(name, known, shown):
    port = {"name": name, "port": 65535, "target_port": "image-port", "protocol": "PROTOCOL_TCP"}
    service = pb.Service(spec={"ports": [port], "all_ports": True}, endpoints=[{"ports": [each]} for each in known])
    assert _ports(service) == shown
