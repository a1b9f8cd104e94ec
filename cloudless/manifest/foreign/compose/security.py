"""Converts a Compose service's user, privileges and devices."""

from __future__ import annotations

import re
from typing import Any, Final

from cloudless.core.rules.container import CAPABILITIES
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.values import append, at_of, native, pairs, put, strings, switch
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Reader, Writer
from cloudless.yamlfile.loader import Mapping, Node, Scalar, Sequence

_CONTEXT: Final = "spec.securityContext"
_RUNTIMES: Final = {"runsc": "gvisor", "kata-runtime": "kata", "io.containerd.runc.v2": "runc", "nvidia": ""} | {
    "io.containerd.runsc.v1": "gvisor",
    "io.containerd.kata.v2": "kata",
}
_VENDORS: Final = {"": "nvidia.com/gpu", "nvidia": "nvidia.com/gpu", "amd": "amd.com/gpu"}
_GPUS_MAX: Final = 64
HOST_ACCESS: Final = "unless it has a grant, an admin allows that with `cloudlessctl app grant`"
NEEDS_GRANT: Final = "MayNeedGrant"


def privileges(source: Reader, target: Writer, container: Writer) -> None:
    """Converts a service's user, capabilities, sysctls, security options, runtime, devices and GPUs."""
    set_user(source, target, _CONTEXT)
    groups = [native(name, at) for name, at in strings(source, "group_add").items()]
    put(target, f"{_CONTEXT}.supplementalGroups", groups, source.place("group_add"))
    for new, old in (("readOnlyRootFilesystem", "read_only"), ("privileged", "privileged")):
        put(target, f"{_CONTEXT}.{new}", switch(source, old), source.place(old))
    for key in ("add", "drop"):
        names = {name.upper().removeprefix("CAP_"): at for name, at in strings(source, f"cap_{key}").items()}
        if key == "add" and "ALL" in names:
            names = dict.fromkeys(sorted(CAPABILITIES), names["ALL"])
        nodes = [native(name, at) for name, at in names.items()]
        put(target, f"{_CONTEXT}.capabilities.{key}", nodes, source.place(f"cap_{key}"))
    for name, value, at in pairs(source, "sysctls"):
        append(target, f"{_CONTEXT}.sysctls", {"name": name.strip(), "value": (value or "").strip()}, at)
    for option, at in strings(source, "security_opt").items():
        _option(source, target, option, at)
    at, runtime = source.place("runtime"), source.word("runtime")
    if re.search("wasm|spin|wws|slight|lunatic", runtime):
        remedy = "import the module, and run it with `module:` in a cloudless.dev/v1 manifest"
        source.refuse("runtime", "nodes have no containerd shims for WebAssembly", remedy)
    else:
        put(target, f"{_CONTEXT}.runtimeClassName", _RUNTIMES.get(runtime, runtime), at)
    if runtime == "nvidia" and not _selects_gpus(source):
        add_device(source, container, {"cdi": "nvidia.com/gpu=all"}, at)
    _devices(source, container)
    if source.peek("gpus") == "all":
        add_device(source, container, {"cdi": f"nvidia.com/gpu={source.word('gpus')}"}, source.place("gpus"))
    for request in source.items("gpus"):
        request_devices(request, container)


def _selects_gpus(source: Reader) -> bool:
    """Returns whether the service lists GPUs in `gpus`, or else reserves devices under `deploy`."""
    node: Node | None = source.node
    for key in ("gpus",) if "gpus" in source else ("deploy", "resources", "reservations", "devices"):
        node = node.items.get(key) if isinstance(node, Mapping) else None
    return isinstance(node, Sequence) and bool(node.items)


def set_user(source: Reader, target: Writer, context: str) -> None:
    """Writes Compose's `user[:group]` into the security context, as ids if numeric and else as names."""
    at, (user, _, group) = source.place("user"), source.word("user").partition(":")
    for by_number, by_name, text in (("runAsUser", "user", user), ("runAsGroup", "group", group)):
        if re.fullmatch("[0-9]{1,10}", text):
            target.number(f"{context}.{by_number}", int(text), at)
        else:
            put(target, f"{context}.{by_name}", text, at)


def _option(source: Reader, target: Writer, option: str, at: At) -> None:
    """Converts one entry of `security_opt`."""
    name, value = [*re.split("[=:]", option, maxsplit=1), ""][:2]
    part, _, label = value.partition(":")
    if name == "no-new-privileges":
        if value == "false":
            source.translation.warn(at, "", "ignored: setuid programs gain no privileges", "run them as root")
    elif name in ("seccomp", "apparmor") and (value == "unconfined" or name == "apparmor"):
        own = {"type": "Localhost", "path": value}
        profile = {"unconfined": {"type": "Unconfined"}, "docker-default": None}.get(value, own)
        put(target, f"{_CONTEXT}.{'seccomp' if name == 'seccomp' else 'appArmor'}Profile", profile, at)
    elif name == "label" and part in ("user", "role", "type", "level"):
        put(target, f"{_CONTEXT}.seLinuxOptions.{part}", label, at)
    elif name == "label" and value == "disable":
        source.translation.warn(
            at, "", "ignored: a node with SELinux still confines the container", REMOVE_UNLESS_NEEDED
        )
    elif name == "seccomp" and value != "builtin":
        remedy = "install it on the nodes, and name it under seccompProfile in a cloudless.dev/v1 manifest"
        source.translation.report(at, "", "a seccomp profile is not uploaded", remedy)
    elif name != "seccomp":
        source.translation.report(at, "", f"the option {name[:60]!r} is not supported")


def _devices(source: Reader, container: Writer) -> None:
    """Adds the service's devices, paths or CDI names, to the container; the last for a target wins."""
    found: dict[str, tuple[dict[str, str | None], At]] = {}
    for index, node in enumerate(source.nodes("devices")):
        if isinstance(node, Mapping):
            device = source.item("devices", index, node)
            host, inside, permissions = device.word("source"), device.word("target"), device.word("permissions")
            device.close()
        else:
            host, inside, permissions = [*source.text_of(node, "devices").split(":", 2), "", ""][:3]
            if not permissions and not inside.startswith("/"):
                inside, permissions = "", inside
        paths = {"hostPath": host.rstrip("/"), "containerPath": inside.rstrip("/") or None}
        is_cdi = "=" in host and not host.startswith("/")
        found[inside or host] = ({"cdi": host} if is_cdi else paths | {"permissions": permissions or None}), at_of(node)
    for device_fields, at in found.values():
        add_device(source, container, device_fields, at)


def add_device(source: Reader, container: Writer, device: dict[str, Any], at: At) -> None:
    """Adds a device to the container unless its CDI name is there, and warns that it needs a grant."""
    name = device.get("cdi") or device.get("hostPath") or ""
    there = container.node.items.get("devices")
    for row in getattr(there, "items", ()):
        if isinstance(cdi := row.items.get("cdi"), Scalar) and cdi.text == name:
            return
    what = f"the service runs only on a node where it may use the device {name[:200]}"
    source.translation.warn(at, "", what, HOST_ACCESS, reason=NEEDS_GRANT)
    append(container, "devices", device, at)


def request_devices(request: Reader, container: Writer) -> None:
    """Converts an item of `gpus` or of `deploy.resources.reservations.devices` to the container's devices."""
    request.table = fields.GPU
    driver, count, ids = request.word("driver"), request.word("count"), list(strings(request, "device_ids"))
    capabilities = strings(request, "capabilities")
    if driver != "cdi" and (driver not in _VENDORS or "tpu" in capabilities):
        request.refuse("driver", "this driver has no CDI name here", "write driver: cdi, and the names as device_ids")
    elif count not in ("", "all", "-1") and (ids or count not in map(str, range(_GPUS_MAX + 1))):
        request.refuse("count", f"this is not all or 0 to {_GPUS_MAX}, or device_ids is set too", "set one of the two")
    elif count.isdigit():
        _count_devices(request, container, driver, int(count))
    else:
        if "x-cloudless" in request:
            request.refuse("x-cloudless", "this applies only to a number of GPUs", "set count to a number")
        for name in (ids or ["all"])[:_GPUS_MAX]:
            add_device(
                request, container, {"cdi": name if driver == "cdi" else f"{_VENDORS[driver]}={name}"}, request.at
            )
    request.close()


def _count_devices(request: Reader, container: Writer, driver: str, count: int) -> None:
    """Adds a request for a number of a vendor's GPUs to the container."""
    own = request.inner("x-cloudless")
    shared, memory = switch(own, "shared"), own.take("minMemory")
    if count and driver == "cdi":
        request.refuse("count", "the driver cdi has no kind to count", "write driver: nvidia or amd, or set device_ids")
    elif count:
        device = {"cdi": _VENDORS[driver], "count": count, "shared": shared or None, "minMemory": memory}
        add_device(request, container, device, request.at)
        if not shared:
            remedy = "to share them as Docker does, add x-cloudless: {shared: true} beside each count"
            request.translation.warn(request.place("count"), "", "each replica gets its GPUs alone", remedy)
