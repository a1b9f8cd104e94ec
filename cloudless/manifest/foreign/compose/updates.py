"""Converts the update settings of a Compose project to those of its app."""

from __future__ import annotations

from cloudless.manifest.foreign.compose.project import Project, dns_label
from cloudless.manifest.foreign.compose.values import native
from cloudless.manifest.foreign.kubernetes_values import below
from cloudless.manifest.foreign.reading import Reader, word
from cloudless.yamlfile.loader import Mapping, Node, Scalar, Sequence


def declare_updates(project: Project, own: Reader) -> None:
    """Declares the App with the `updates` of `own`, the top-level `x-cloudless`; without an app, it warns."""
    if "updates" in own and not project.app:
        own.warn("updates", "ignored: only an app has updates", "start the project with `cloudlessctl compose up`")
    elif (settings := own.take("updates")) is not None:
        at = own.place("updates")
        if isinstance(settings, Mapping) and isinstance(excluded := settings.items.get("excludeVolumes"), Sequence):
            names = native([_volume(project, item) for item in excluded.items], at)
            settings = Mapping(
                settings.line, settings.column, {**settings.items, "excludeVolumes": names}, settings.keys
            )
        project.declare("App", project.app, at).put("spec.updates", settings, at)


def _volume(project: Project, name: Node) -> Node:
    """Returns the Volume's name for the key of one of the file's volumes, and any other value as it is."""
    defined = project.sections["volumes"]
    if not isinstance(name, Scalar) or not isinstance(defined, Mapping) or name.text not in defined.items:
        return name
    definition = defined.items[name.text]
    is_external = below(definition, "external") is not None and word(definition, "external") != "false"
    real = word(definition, "name") or (name.text if is_external else project.scoped(name.text))
    return native(dns_label(real), (name.line, name.column))
