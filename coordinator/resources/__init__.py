"""The coordinator's side of each resource kind in `cloudless.resources.KINDS`, one package per kind.

    <kind>/state.py   command classes, apply functions, `TABLE` and `COMMANDS`; loaded by `fsm.registry`
    <kind>/api.py     gRPC handlers and `SERVICERS`; loaded by `rpc.registry`

The registries import these modules by name, so no lower layer imports this package. Lower layers read a kind's records
by their type: `state.table(Service)`. docs/contributing has the check list for a new kind.

May import: `rpc` and the layers below it. `state` modules are pure and may import only `core`. The `__init__` modules
import nothing, because the state machine loads them.
"""
