"""A wrong endpoint of a backup destination is named as the likely cause."""

import contextlib
import socket
import tracemalloc

import pytest

from cloudless.errors import CloudlessError
from cloudless.s3.endpoint import ANSWER_BYTES_MAX, S3Directory, S3Location
from cloudless.testing.network.web_server import Reply, web_server


def remedy(endpoint):
    location = S3Location(endpoint=endpoint, bucket="backups", access_key_id="a", secret_access_key="b")
    with contextlib.closing(S3Directory(location)) as objects, pytest.raises(CloudlessError) as raised:
        objects.put("x", b"")
    return raised.value.remedy


def test_a_closed_port():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert "host and port" in remedy(f"http://127.0.0.1:{closed.getsockname()[1]}")


def test_https_to_a_plain_server():
    with web_server() as web:
        assert "http://" in remedy(web.url.replace("http:", "https:"))


@pytest.mark.parametrize("status", [200, 400, 404, 405])
def test_a_web_server(status):
    with web_server() as web:
        web.routes["/backups/x"] = Reply(status, b"<html><p>Welcome")
        assert "S3 API" in remedy(web.url)


def test_a_wrong_region():
    with web_server() as web:
        web.routes["/backups/x"] = Reply(400, b"<Error><Code>AuthorizationHeaderMalformed</Code></Error>")
        assert "the region of this bucket" in remedy(web.url)


def test_the_body_of_an_error_is_read_only_up_to_the_limit():
    body = b"<Error><Code>AuthorizationHeaderMalformed</Code></Error>".ljust(8 * ANSWER_BYTES_MAX)
    with web_server() as web:
        web.routes["/backups/x"] = Reply(400, b"")
        remedy(web.url)  # loads botocore
        web.routes["/backups/x"] = Reply(400, body)
        tracemalloc.start()
        try:
            assert "URL of the S3 API" in remedy(web.url)
            assert tracemalloc.get_traced_memory()[1] < len(body)
        finally:
            tracemalloc.stop()
