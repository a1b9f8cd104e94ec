"""Which names a Compose command rewords, and which it must leave alone."""

from types import SimpleNamespace

import pytest

from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.ctl.output.file_names import FileNames


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("workload/shop-web and service/shop-web:80", "service web and service web:80"),
        ("workload default/shop-web is being deleted", "service web is being deleted"),
        ("volume/shop-rows, volume/other", "volume rows, volume/other"),
        ("workload/shop-web-2 belongs to another app", None),
        ("run `cloudlessctl describe workload shop-web`", None),
        ("cloudlessctl delete volume shop-rows; volume/shop-rows", "cloudlessctl delete volume shop-rows; volume rows"),
        ("./rows becomes volume/shop-rows on a node", None),
    ],
)
def test_commands_and_foreign_resources_keep_their_names(text, shown):
    names = FileNames()
    names.learn("Workload", [SimpleNamespace(metadata=Metadata("shop-web", "default", {COMPOSE_SERVICE: "web"}))])
    names.learn_volumes(SimpleNamespace(name="shop", services={}, section=lambda _: {"rows": {}}))
    assert names.reworded(text) == (shown or text)
