"""Keeps each domain of an app on its program, when a revision renames the service or stops declaring its port."""

from collections.abc import Iterator, Mapping

from cloudless.api.v1 import app_pb2 as pb
from cloudless.api.v1.convert import fill, from_proto
from cloudless.changes.backends import services_of
from cloudless.changes.change import Intent, Resource, Stored
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.coordinator.apps.core.members import Members, Name, is_domain
from cloudless.coordinator.apps.definitions import resources
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.rpc.staging import Stage
from cloudless.core.replacing import replace
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.syntax.labels import COMPOSE_SERVICE, DOMAIN
from cloudless.resources.ingress.matching import port_index

type Content = Mapping[Name, pb.AppResource]  # the resources of a revision


async def follow(stage: Stage, own: Members, earlier: Content, wanted: Content) -> list[Finding]:
    """Stages the changes of the domains among `own`, and returns a note for each that leads to another workload. The
    earlier revision knows the services even after `compose down`."""
    state, intent, notes = StoredState(stage.state), stage.intent, []
    stage.intent = Intent(is_edit=True)  # a domain is not in the app's files
    for name in (name for (kind, name), record in own.items() if kind == "Ingress" and is_domain(record)):
        ingress = Resource("Ingress", own["Ingress", name].metadata, own["Ingress", name].spec)
        old, port = _backend(StoredState(stage.before), ingress, earlier)
        workload = state.get(("Workload", ingress.metadata.namespace, _successor(old, earlier, wanted)))
        if workload is None:
            continue
        for resource in _leading_to(state, ingress, workload, port):
            put = stage.request(f"Put{resource.kind}")
            fill(resource.metadata, put.metadata)
            fill(resource.spec, put.spec)
            put.expected_revision = own[resource.kind, name].revision if (resource.kind, name) in own else 0
            if await resources.put(stage, (resource.kind, name), put) != "unchanged" and workload.metadata.name != old:
                message = f"{ingress.metadata.annotations[DOMAIN]} now leads to {workload}, which was workload/{old}"
                notes.append(ingress.finding(Reason.ROUTE_MOVED, message, level=Level.NOTE))
    stage.intent = intent
    return list(dict.fromkeys(notes))


def _backend(before: Stored, ingress: Resource, earlier: Content) -> tuple[str, str]:
    """Returns the workload and the container's port that a domain leads to. Both are empty if they are not known."""
    if len(ingress.spec.rules) != 1:
        return "", ""
    rule, spec = ingress.spec.rules[0], ServiceSpec()
    if (stored := before.get(("Service", ingress.metadata.namespace, rule.service))) is not None:
        spec = stored.spec
    elif (stated := earlier.get(("Service", rule.service))) is not None:
        spec = from_proto(stated.service.spec, ServiceSpec)
    index = port_index(spec.ports, rule.port)
    return ("", "") if index is None else (spec.workload, _target_port(spec.ports[index]))


def _target_port(port: ServicePort) -> str:
    return port.target_port or str(port.port)


def _successor(name: str, earlier: Content, wanted: Content) -> str:
    """Returns the name of the workload that replaces this one, or else `name`. A new workload succeeds one that has
    left only if it alone has the same images, commands, variables and mounts. Anything less could publish what the user
    never meant to."""
    if ("Workload", name) in wanted or ("Workload", name) not in earlier:
        return name
    programs = _programs(earlier["Workload", name])
    new = (other for kind, other in wanted.keys() - earlier.keys() if kind == "Workload")
    alike = [other for other in new if programs and _programs(wanted["Workload", other]) == programs]
    return alike[0] if len(alike) == 1 else name


def _programs(resource: pb.AppResource) -> list[object]:
    """Returns the image, settings and mounts of each container, by which a renamed workload is recognized. The name of
    a Compose mount stands for its source, except that of an anonymous volume, which has its service's. The contents of
    uploaded files are left out, so that they may be edited."""
    spec, programs = resource.workload.spec, list[object]()
    sources = {
        volume.name: (volume.name, volume.persistent.name, volume.host_path, volume.config_map.name, volume.secret.name)
        for volume in spec.volumes
        if not volume.persistent.HasField("per_replica")
    }
    for container in spec.containers:
        mounts = [(mount.mount_path, mount.sub_path, sources.get(mount.name)) for mount in container.volume_mounts]
        settings = container.command, container.args, container.working_dir, container.env, container.env_from
        programs.append((_image(container.image), settings, mounts))
    return programs


def _image(reference: str) -> str:
    """Returns the reference, or only the tag of a built image, which may be named after its service."""
    return reference.rpartition(":")[2] if reference.startswith(BUILT_REGISTRY) else reference


def _leading_to(state: Stored, ingress: Resource, workload: Resource, port: str) -> Iterator[Resource]:
    """Yields the domain's resources for this backend; nothing if the workload now declares only other ports."""
    _, namespace, name = ingress.key
    rule, own = ingress.spec.rules[0], state.get(("Service", namespace, name))
    services = [service for service in services_of(state, workload) if service.metadata.name != name]
    fitting = [
        (service.metadata.name, str(declared.port))
        for service in services
        for declared in service.spec.ports
        if _target_port(declared) == port and not declared.node_only
    ]
    if own is not None and rule.service == name:
        yield own._replace(spec=replace(own.spec, workload=workload.metadata.name))
    elif fitting and (rule.service, rule.port) not in fitting:
        yield _with_backend(ingress, *fitting[0])
    elif port.isdecimal() and not any(service.spec.ports for service in services):
        spec = ServiceSpec(workload=workload.metadata.name, ports=(ServicePort("http", int(port), port),))
        yield Resource("Service", ingress.metadata, spec)
        yield _with_backend(ingress, name, port)
    else:
        return
    if (policy := state.get(("NetworkPolicy", namespace, name))) is not None:
        service = {COMPOSE_SERVICE: workload.metadata.labels.get(COMPOSE_SERVICE, "")}
        selector = replace(policy.spec.selector, match_labels={**policy.spec.selector.match_labels, **service})
        yield policy._replace(spec=replace(policy.spec, selector=selector))


def _with_backend(ingress: Resource, service: str, port: str) -> Resource:
    """Returns the ingress with only its first rule, pointed at another service and port."""
    rule = replace(ingress.spec.rules[0], service=service, port=port)
    return ingress._replace(spec=replace(ingress.spec, rules=(rule,)))
