"""Keeps the import paths of released modules working after a move: an old name gives the same module object."""

from __future__ import annotations

import sys

TYPE_CHECKING = False  # every program imports this module first, and `typing` takes milliseconds to load
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

# Old and new names below `cloudless`. The entry of a package covers its unlisted modules.
MOVED: dict[str, str] = {
    "backup": "backups.control_plane.file_format",
    "backups.file_format": "backups.control_plane.file_format",
    "backups.handout": "backups.control_plane.handout",
    "backups.histories": "backups.control_plane.histories",
    "backups.parts": "backups.control_plane.parts",
    "backups.recovered": "backups.control_plane.recovered",
    "backups.recovery": "backups.control_plane.recovery",
    "backups.recovery_key": "backups.control_plane.recovery_key",
    "backups.remote": "backups.control_plane.remote",
    "backups.retrieval": "backups.control_plane.retrieval",
    "backups.sealing": "backups.control_plane.sealing",
    "batch.collection": "batch.outputs.collection",
    "batch.inputs": "batch.items.inputs",
    "batch.objects": "batch.items.objects",
    "batch.packages": "batch.software.packages",
    "batch.payload": "batch.files.payload",
    "batch.results": "batch.outputs.results",
    "clock": "aio.clock",
    "compose_settings": "core.translated.compose_settings",
    "console.app_source": "console.projects.app_source",
    "console.apps": "console.projects.apps",
    "console.diffs": "console.projects.diffs",
    "console.manifests": "console.projects.manifests",
    "console.pasted": "console.projects.pasted",
    "console.project_files": "console.projects.project_files",
    "core.annotation_rules": "core.rules.annotation",
    "core.audit": "core.access.audit",
    "core.authority": "core.access.authority",
    "core.bucket_access": "core.storage.bucket_access",
    "core.certificate": "core.access.certificate",
    "core.chunk_digest": "core.storage.chunk_digest",
    "core.chunk_placement": "core.storage.chunk_placement",
    "core.compose_upgrade": "core.translated.compose_upgrade",
    "core.config_digest": "core.translated.config_digest",
    "core.container_rules": "core.rules.container",
    "core.container_stops": "core.containers.container_stops",
    "core.cron": "core.syntax.cron",
    "core.defaults": "core.rules.defaults",
    "core.dependency_rules": "core.rules.dependency",
    "core.downward": "core.containers.downward",
    "core.egress_rules": "core.rules.egress",
    "core.env_rules": "core.rules.env",
    "core.expressions": "workflow.expressions",
    "core.file_rules": "core.rules.file",
    "core.gpus": "core.nodes.gpus",
    "core.host_access": "core.nodes.host_access",
    "core.host_access_rules": "core.rules.host_access",
    "core.host_name_rules": "core.rules.host_name",
    "core.host_names": "core.syntax.host_names",
    "core.hours": "core.syntax.hours",
    "core.image_port": "core.containers.image_port",
    "core.image_rules": "core.rules.image",
    "core.job_rules": "core.rules.job",
    "core.kubernetes_upgrade": "core.translated.kubernetes_upgrade",
    "core.label_matching": "core.syntax.label_matching",
    "core.labels": "core.syntax.labels",
    "core.last_lines": "core.containers.last_lines",
    "core.lease_rules": "core.rules.lease",
    "core.leases": "core.nodes.leases",
    "core.lifecycle_rules": "core.rules.lifecycle",
    "core.loopback": "core.containers.loopback",
    "core.master_key": "core.access.master_key",
    "core.node_labels": "core.nodes.node_labels",
    "core.node_ports": "core.nodes.node_ports",
    "core.offline_boot": "core.nodes.offline_boot",
    "core.placement_rules": "core.rules.placement",
    "core.platforms": "core.nodes.platforms",
    "core.policy_rules": "core.rules.policy",
    "core.quantity": "core.syntax.quantity",
    "core.references": "core.containers.references",
    "core.registry_credentials": "core.syntax.registry_credentials",
    "core.relayed": "core.containers.relayed",
    "core.rollout_rules": "core.rules.rollout",
    "core.secret_rules": "core.rules.secret",
    "core.security_rules": "core.rules.security",
    "core.selectors": "core.syntax.selectors",
    "core.service_rules": "core.rules.service",
    "core.signal_names": "core.syntax.signal_names",
    "core.signatures": "core.access.signatures",
    "core.sources": "core.containers.sources",
    "core.spec_passwords": "core.containers.spec_passwords",
    "core.stateful_rules": "core.rules.stateful",
    "core.step_jobs": "workflow.step_jobs",
    "core.storage_node": "core.storage.storage_node",
    "core.termination_rules": "core.rules.termination",
    "core.validation": "core.rules.validation",
    "core.volume_rules": "core.rules.volume",
    "core.volume_tasks": "core.storage.volume_tasks",
    "core.workflow": "workflow.engine",
    "core.workflow.budget": "workflow.engine.values.budget",
    "core.workflow.context": "workflow.expressions.context",
    "core.workflow.json_values": "workflow.engine.values.json_values",
    "core.workflow.schema_validator": "workflow.engine.values.schema_validator",
    "core.workflow.schemas": "workflow.engine.values.schemas",
    "core.workflow.templates": "workflow.engine.values.templates",
    "datagrams": "aio.datagrams",
    "deferred_imports": "host.deferred_imports",
    "deployed": "deploy",
    "deployed.compose_projects": "deploy.checks",
    "deployed.compose_routes": "deploy.leftovers",
    "deployed.compose_updates": "deploy.checks",
    "deployed.kubernetes_kinds": "deploy.checks",
    "disk_room": "host.disk_room",
    "extras": "host.extras",
    "file_errors": "host.file_errors",
    "flow": "aio.flow",
    "identity.files": "host.files",
    "interrupts": "aio.interrupts",
    "join_line": "identity.join_line",
    "kinds": "config.kinds",
    "linux": "host.linux",
    "manifest.foreign.compose.binds": "manifest.foreign.compose.storage.binds",
    "manifest.foreign.compose.caddy_directives": "manifest.foreign.compose.proxy_labels.caddy_directives",
    "manifest.foreign.compose.caddy_labels": "manifest.foreign.compose.proxy_labels.caddy_labels",
    "manifest.foreign.compose.caddy_sites": "manifest.foreign.compose.proxy_labels.caddy_sites",
    "manifest.foreign.compose.configs": "manifest.foreign.compose.storage.configs",
    "manifest.foreign.compose.contents": "manifest.foreign.compose.storage.contents",
    "manifest.foreign.compose.mounts": "manifest.foreign.compose.storage.mounts",
    "manifest.foreign.compose.private_files": "manifest.foreign.compose.storage.private_files",
    "manifest.foreign.compose.proxies": "manifest.foreign.compose.proxy_labels.proxies",
    "manifest.foreign.compose.proxy_config": "manifest.foreign.compose.proxy_labels.proxy_config",
    "manifest.foreign.compose.proxy_services": "manifest.foreign.compose.proxy_labels.proxy_services",
    "manifest.foreign.compose.route_labels": "manifest.foreign.compose.proxy_labels.route_labels",
    "manifest.foreign.compose.route_table": "manifest.foreign.compose.proxy_labels.route_table",
    "manifest.foreign.compose.routers": "manifest.foreign.compose.proxy_labels.routers",
    "manifest.foreign.compose.routes": "manifest.foreign.compose.proxy_labels.routes",
    "manifest.foreign.compose.shared_directories": "manifest.foreign.compose.storage.shared_directories",
    "manifest.foreign.compose.traefik_defaults": "manifest.foreign.compose.proxy_labels.traefik_defaults",
    "manifest.foreign.compose.traefik_files": "manifest.foreign.compose.proxy_labels.traefik_files",
    "manifest.foreign.compose.traefik_middlewares": "manifest.foreign.compose.proxy_labels.traefik_middlewares",
    "manifest.foreign.compose.traefik_routers": "manifest.foreign.compose.proxy_labels.traefik_routers",
    "manifest.foreign.compose.traefik_values": "manifest.foreign.compose.proxy_labels.traefik_values",
    "manifest.foreign.compose.unfetched": "manifest.foreign.compose.storage.unfetched",
    "manifest.foreign.compose.uploads": "manifest.foreign.compose.storage.uploads",
    "manifest.foreign.compose.virtual_hosts": "manifest.foreign.compose.proxy_labels.virtual_hosts",
    "manifest.foreign.compose.volume_settings": "manifest.foreign.compose.storage.volume_settings",
    "manifest.foreign.compose.volumes": "manifest.foreign.compose.storage.volumes",
    "manifest.foreign.compose_binds": "manifest.foreign.compose.storage.binds",
    "manifest.foreign.compose_build": "manifest.foreign.compose.build",
    "manifest.foreign.compose_configs": "manifest.foreign.compose.storage.configs",
    "manifest.foreign.compose_container": "manifest.foreign.compose.container",
    "manifest.foreign.compose_dependencies": "manifest.foreign.compose.dependencies",
    "manifest.foreign.compose_dotenv": "manifest.foreign.compose.files.dotenv",
    "manifest.foreign.compose_fields": "manifest.foreign.compose.fields",
    "manifest.foreign.compose_interpolation": "manifest.foreign.compose.files.interpolation",
    "manifest.foreign.compose_loading": "manifest.foreign.compose.files.loading",
    "manifest.foreign.compose_merging": "manifest.foreign.compose.files.merging",
    "manifest.foreign.compose_mounts": "manifest.foreign.compose.storage.mounts",
    "manifest.foreign.compose_networks": "manifest.foreign.compose.networks",
    "manifest.foreign.compose_origins": "manifest.foreign.compose.origins",
    "manifest.foreign.compose_ports": "manifest.foreign.compose.ports",
    "manifest.foreign.compose_project": "manifest.foreign.compose.project",
    "manifest.foreign.compose_routes": "manifest.foreign.compose.proxy_labels.routes",
    "manifest.foreign.compose_security": "manifest.foreign.compose.security",
    "manifest.foreign.compose_sharing": "manifest.foreign.compose.sharing",
    "manifest.foreign.compose_uploads": "manifest.foreign.compose.storage.uploads",
    "manifest.foreign.compose_values": "manifest.foreign.compose.values",
    "manifest.foreign.compose_variables": "manifest.foreign.compose.files.variables",
    "manifest.foreign.compose_volumes": "manifest.foreign.compose.storage.volumes",
    "manifest.foreign.compose_words": "manifest.foreign.compose.container",
    "manifest.foreign.containers": "manifest.foreign.kubernetes.containers",
    "manifest.foreign.deploying": "manifest.foreign.compose.deploying",
    "manifest.foreign.ingress_fields": "manifest.foreign.kubernetes.ingress_fields",
    "manifest.foreign.kubernetes_data": "manifest.foreign.kubernetes.data",
    "manifest.foreign.kubernetes_fields": "manifest.foreign.kubernetes.fields",
    "manifest.foreign.kubernetes_ingress": "manifest.foreign.kubernetes.ingress",
    "manifest.foreign.kubernetes_objects": "manifest.foreign.kubernetes.objects",
    "manifest.foreign.kubernetes_policies": "manifest.foreign.kubernetes.policies",
    "manifest.foreign.kubernetes_quotas": "manifest.foreign.kubernetes.quotas",
    "manifest.foreign.kubernetes_services": "manifest.foreign.kubernetes.services",
    "manifest.foreign.pod_environment": "manifest.foreign.kubernetes.pod_environment",
    "manifest.foreign.pod_fields": "manifest.foreign.kubernetes.pod_fields",
    "manifest.foreign.pod_placement": "manifest.foreign.kubernetes.pod_placement",
    "manifest.foreign.pod_volumes": "manifest.foreign.kubernetes.pod_volumes",
    "manifest.foreign.pods": "manifest.foreign.kubernetes.pods",
    "manifest.foreign.traefik_middlewares": "manifest.foreign.compose.proxy_labels.traefik_middlewares",
    "manifest.foreign.traefik_routers": "manifest.foreign.compose.proxy_labels.traefik_routers",
    "manifest.foreign.workloads": "manifest.foreign.kubernetes.workloads",
    "manifest.loader": "yamlfile.loader",
    "manifest.policy_docs": "resources.policy.docs",
    "manifest.problem": "yamlfile.problem",
    "manifest.service_docs": "resources.service.docs",
    "protection": "backups.protection",
    "recovery": "backups.control_plane.recovery",
    "remote_backup": "backups.control_plane.remote",
    "repository": "backups.repository",
    "s3_endpoint": "s3.endpoint",
    "streams": "aio.streams",
    "testing.golden_log": "testing.golden.logs",
    "testing.postgres_image": "testing.images.postgres_image",
    "waiting": "aio.waiting",
    "workflow.artifacts": "batch.core.artifacts",
    "workflow.batch_names": "batch.core.batch_names",
    "workflow.batches": "batch.core.batches",
    "workflow.engine.branches": "workflow.engine.tokens.branches",
    "workflow.engine.builtin": "workflow.engine.model.builtin",
    "workflow.engine.calls": "workflow.engine.tokens.calls",
    "workflow.engine.compensation": "workflow.engine.tokens.compensation",
    "workflow.engine.draft": "workflow.engine.tokens.draft",
    "workflow.engine.escalations": "workflow.engine.tokens.escalations",
    "workflow.engine.evaluation": "workflow.engine.payloads.evaluation",
    "workflow.engine.event_subprocesses": "workflow.engine.tokens.event_subprocesses",
    "workflow.engine.events": "workflow.engine.model.events",
    "workflow.engine.graph": "workflow.engine.model.graph",
    "workflow.engine.handlers": "workflow.engine.transitions.handlers",
    "workflow.engine.history": "workflow.engine.model.history",
    "workflow.engine.hooks": "workflow.engine.tokens.hooks",
    "workflow.engine.inference": "workflow.engine.ai.inference",
    "workflow.engine.inputs": "workflow.engine.payloads.inputs",
    "workflow.engine.interventions": "workflow.engine.transitions.interventions",
    "workflow.engine.items": "workflow.engine.tokens.items",
    "workflow.engine.joins": "workflow.engine.tokens.joins",
    "workflow.engine.large_inputs": "workflow.engine.payloads.large_inputs",
    "workflow.engine.masking": "workflow.engine.payloads.masking",
    "workflow.engine.migration": "workflow.engine.transitions.migration",
    "workflow.engine.mock_ai": "workflow.engine.ai.mock_ai",
    "workflow.engine.moves": "workflow.engine.tokens.moves",
    "workflow.engine.outcomes": "workflow.engine.tokens.outcomes",
    "workflow.engine.partition_mappers": "workflow.engine.schedules.partition_mappers",
    "workflow.engine.redaction": "workflow.engine.payloads.redaction",
    "workflow.engine.repetition": "workflow.engine.tokens.repetition",
    "workflow.engine.run": "workflow.engine.model.run",
    "workflow.engine.sensors": "workflow.engine.tokens.sensors",
    "workflow.engine.timeouts": "workflow.engine.tokens.timeouts",
    "workflow.engine.timers": "workflow.engine.schedules.timers",
    "workflow.engine.timetable": "workflow.engine.schedules.timetable",
    "workflow.engine.variables": "workflow.engine.tokens.variables",
    "workflow.interpreters": "batch.core.interpreters",
    "workflow.placeholders": "batch.core.placeholders",
}


def new_name(name: str) -> str | None:
    """Returns the current name of a moved module, or None if it has not moved."""
    root, _, old = name.partition(".")
    prefix = old if root == __package__ else ""
    while prefix and prefix not in MOVED:
        prefix = prefix.rpartition(".")[0]
    return f"{root}.{MOVED[prefix]}{old[len(prefix) :]}" if prefix else None


class _Finder:
    """Finds and loads modules by their old names."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Returns a spec that this finder loads for a moved module's old name, or None for other names."""
        if (new := new_name(name)) is None:
            return None
        from importlib import util

        if (found := util.find_spec(new)) is None:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        return util.spec_from_loader(name, self, origin=found.origin)  # type: ignore[arg-type]

    def get_code(self, name: str) -> object:
        """Returns the code of the moved module, for `python -m`."""
        from importlib import util

        new = str(new_name(name))
        return util.find_spec(new).loader.get_code(new)  # type: ignore[union-attr]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        """Imports the module's new name, and puts that module into `sys.modules` under the old name."""
        from importlib import import_module

        # The import system returns this `sys.modules` entry, not the placeholder that it made.
        sys.modules[module.__name__] = import_module(str(new_name(module.__name__)))


def install() -> None:
    """Inserts the finder for moved modules at the front of `sys.meta_path`."""
    # Must come first. Otherwise a moved package's modules would be found in its new directory and run a second time.
    sys.meta_path.insert(0, _Finder())
