"""Builds Grafana's JSON for panels and dashboards.

It uses only features of Grafana 9 and later, so a dashboard can also be imported manually.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

SOURCE: Final = {"type": "prometheus", "uid": "prometheus"}  # provisioning/datasources
_COLUMNS: Final = 24
_HEIGHT: Final = 8
_STAT_HEIGHT: Final = 4
_COLOURS: Final = ("green", "orange", "red")


@dataclass(frozen=True, slots=True)
class Panel:
    """Describes a Grafana panel. `queries` maps legends (where `{{label}}` is a label's value) to PromQL. For a table
    it maps columns, and `units` may give each column its own unit. Units are Grafana's. A value is orange from the
    first of `limits`, and red from the second."""

    title: str
    queries: Mapping[str, str]
    unit: str = "short"
    kind: str = "timeseries"  # or stat, table
    about: str = ""
    units: Mapping[str, str] = field(default_factory=dict)
    limits: tuple[float, ...] = ()
    stacked: bool = False
    width: int = 8  # of 24 columns


@dataclass(frozen=True, slots=True)
class Dashboard:
    """Describes a dashboard. `rows` maps headings to panels, and `variables` each selectable label to a metric that has
    it."""

    name: str
    title: str
    rows: Mapping[str, Sequence[Panel]]
    variables: Mapping[str, str] = field(default_factory=dict)


def stat(title: str, query: str, *limits: float, unit: str = "short") -> Panel:
    """Returns a panel with a single number; six fit in a row."""
    return Panel(title, {"": query}, unit, kind="stat", limits=limits, width=4)


def by_instance(title: str, query: str, unit: str = "short", **options: Any) -> Panel:
    """Returns a panel with one line for each scraped process."""
    return Panel(title, {"{{instance}}": query}, unit, **options)


def build(dashboard: Dashboard) -> dict[str, object]:
    return {
        "uid": f"cloudless-{dashboard.name}",
        "title": f"Cloudless / {dashboard.title}",
        "tags": ["cloudless"],
        "schemaVersion": 38,
        "editable": True,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "links": [_DASHBOARD_LINKS],
        "templating": {"list": [_variable(label, metric) for label, metric in dashboard.variables.items()]},
        "panels": [{"id": number, **panel} for number, panel in enumerate(_panels(dashboard.rows), 1)],
    }


_DASHBOARD_LINKS: Final = {
    "type": "dashboards",
    "title": "Cloudless",
    "tags": ["cloudless"],
    "asDropdown": True,
    "keepTime": True,
    "includeVars": False,
    "targetBlank": False,
    "icon": "external link",
    "tooltip": "",
}


def _variable(label: str, metric: str) -> dict[str, object]:
    query = f"label_values({metric}, {label})"
    return {
        "name": label,
        "label": label.capitalize(),
        "type": "query",
        "datasource": SOURCE,
        "query": {"query": query, "refId": label},
        "refresh": 2,
        "sort": 1,
        "multi": True,
        "includeAll": True,
        "allValue": ".*",
        "current": {"text": ["All"], "value": ["$__all"]},
    }


def _panels(rows: Mapping[str, Sequence[Panel]]) -> Iterator[dict[str, object]]:
    """Yields the JSON of each row heading and panel, laid out on the grid."""
    x = y = height = 0
    for heading, panels in rows.items():
        x, y = 0, y + height
        yield {"type": "row", "title": heading, "collapsed": False, "panels": [], "gridPos": _at(x, y, _COLUMNS, 1)}
        y, height = y + 1, 0
        for panel in panels:
            if x + panel.width > _COLUMNS:
                x, y, height = 0, y + height, 0
            own = _STAT_HEIGHT if panel.kind == "stat" else _HEIGHT
            yield {"gridPos": _at(x, y, panel.width, own), **_panel(panel)}
            x, height = x + panel.width, max(height, own)


def _at(x: int, y: int, width: int, height: int) -> dict[str, int]:
    """Returns a Grafana `gridPos` object."""
    return {"x": x, "y": y, "w": width, "h": height}


def _panel(panel: Panel) -> dict[str, object]:
    over_time = panel.kind == "timeseries"
    names = [chr(ord("A") + number) for number in range(len(panel.queries))]
    colours = zip((None, *panel.limits), _COLOURS, strict=False)
    defaults = {
        "unit": panel.unit,
        "min": 0,
        "color": {"mode": "palette-classic" if over_time else "thresholds"},
        "thresholds": {"mode": "absolute", "steps": [{"value": value, "color": colour} for value, colour in colours]},
        "custom": _lines(panel) if over_time else {},
    }
    return {
        "type": panel.kind,
        "title": panel.title,
        "description": panel.about,
        "datasource": SOURCE,
        "targets": [
            {
                "refId": name,
                "datasource": SOURCE,
                "expr": query,
                "legendFormat": legend,
                "instant": not over_time,
                "range": over_time,
                "exemplar": over_time and "_bucket" in query,  # dots that link to traces
                "format": "table" if panel.kind == "table" else "time_series",
            }
            for name, (legend, query) in zip(names, panel.queries.items(), strict=True)
        ],
        "fieldConfig": {
            "defaults": defaults,
            "overrides": [
                {"matcher": {"id": "byName", "options": column}, "properties": [{"id": "unit", "value": unit}]}
                for column, unit in panel.units.items()
            ],
        },
        "options": _OPTIONS[panel.kind],
        "transformations": _one_table(names, panel) if panel.kind == "table" else [],
    }


def _lines(panel: Panel) -> dict[str, object]:
    """Returns the line style options of a time series panel."""
    return {
        "fillOpacity": 30 if panel.stacked else 8,
        "showPoints": "never",
        "stacking": {"mode": "normal" if panel.stacked else "none"},
        "thresholdsStyle": {"mode": "dashed" if panel.limits else "off"},
    }


def _one_table(names: Sequence[str], panel: Panel) -> list[dict[str, object]]:
    """Returns the transformations that give a table one line for each set of labels, and a column for each query."""
    columns = {f"Value #{name}": column for name, column in zip(names, panel.queries, strict=True)}
    return [
        {"id": "merge", "options": {}},
        {"id": "organize", "options": {"excludeByName": {"Time": True}, "renameByName": columns}},
    ]


_OPTIONS: Final[Mapping[str, dict[str, Any]]] = {
    "timeseries": {
        "legend": {"displayMode": "list", "placement": "bottom"},
        "tooltip": {"mode": "multi", "sort": "desc"},
    },
    "stat": {
        "colorMode": "value",
        "graphMode": "none",
        "reduceOptions": {"calcs": ["lastNotNull"]},
        "textMode": "auto",
    },
    "table": {"showHeader": True, "cellHeight": "sm"},
}
