from cloudless.client._calls.rpcs import rpcs
from cloudless.console import api_table
from cloudless.testing.generators import console_table


def test_the_table_matches_the_coordinators_declarations():
    assert api_table.FILE.read_bytes() == console_table.text(), "run: make console"


def test_every_route_names_an_rpc_that_the_client_can_call():
    assert {route.method for route in api_table.api_table().routes} <= set(rpcs())
