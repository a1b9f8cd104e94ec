"""`console PAGE`, which notifications name."""

import pytest

from cloudless.ctl.commands.console import path_of
from cloudless.errors import CloudlessError


def test_a_page_stays_on_the_local_console_and_before_the_key():
    assert path_of("/apps/shop/web") == path_of("apps/shop/web") == "/apps/shop/web"
    assert path_of("//evil.example/a b#c") == "/evil.example/a%20b%23c"
    assert path_of("/problems?namespace=shop") == "/problems?namespace=shop"
    with pytest.raises(CloudlessError, match="not a page"):
        path_of("https://fabric.example/apps")
