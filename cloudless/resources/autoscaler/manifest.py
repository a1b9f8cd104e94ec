"""Defines Autoscaler manifests."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Self

from cloudless.core.fields import Declared
from cloudless.core.sleep import AFTER_MS_DEFAULT
from cloudless.resources import registered
from cloudless.resources.autoscaler.model import (
    AutoscalerMetric,
    AutoscalerSpec,
    ScalingPolicy,
    ScalingRules,
    validate_autoscaler,
)
from cloudless.resources.document import Document, Reader
from cloudless.yamlfile.loader import Mapping, Scalar


@dataclass(frozen=True, slots=True)
class AutoscalerManifest(Document):
    spec: AutoscalerSpec

    kind = registered("Autoscaler")
    validate = validate_autoscaler
    field_docs = {
        "metadata": "Name, namespace and labels of the autoscaler.",
        "spec": "The workload, its bounds and its targets.",
    }
    spec_docs = {
        AutoscalerMetric: {
            "resource": "cpu, memory, requests (in flight at the ingress) or steps (waiting or running).",
            "worker_type": "Type of the worker steps that count.",
            "container": Declared(
                "Container whose use counts; all containers when left out.", if_empty="all containers count"
            ),
            "utilization": "Target as a percentage of the request.",
            "average": "Target per replica, such as 200m, 500Mi or 10.",
        },
        ScalingPolicy: {
            "replicas": "Largest change in replicas.",
            "percent": "Largest change as a percentage of the replicas.",
            "period_ms": "Length of the period, at most 30m.",
        },
        ScalingRules: {
            "stabilization_seconds": (
                "Window in which the most cautious recommendation counts, at most 3600; 0 upwards and 300 downwards by "
                "default."
            ),
            "policies": Declared(
                "Limits on the rate of change, at most 16.",
                if_empty="the default rates apply; select: Disabled stops the scaling",
            ),
            "select": Declared(
                "Max takes the policy that allows most, Min the one that allows least, and Disabled none; Max "
                "by default.",
                if_empty="Max applies",
            ),
        },
        AutoscalerSpec: {
            "workload": "Name of the workload to scale.",
            "min_replicas": "Fewest replicas; 1 when left out. With 0, the workload sleeps while it has no traffic.",
            "sleep_after_ms": Declared(
                "Time without traffic after which the workload sleeps; 15m with minReplicas: 0.",
                if_empty="the workload sleeps only with minReplicas: 0, and then after 15m",
            ),
            "max_replicas": "Most replicas.",
            "metrics": Declared(
                "Targets; 80 percent of the CPU request when left out.",
                if_empty="the target is 80 percent of the CPU request",
            ),
            "scale_up": "Rate of adding replicas.",
            "scale_down": "Rate of removing replicas.",
        },
    }

    @classmethod
    def decode(cls, reader: Reader) -> Self:
        """Decodes and validates the document. A stored `min_replicas` of 0 means that it was left out, so a written 0
        is stored as `sleep_after_ms`."""
        metadata, spec, written = reader.metadata(), reader.spec(AutoscalerSpec), reader.root.items.get("spec")
        least = written.items.get("minReplicas") if isinstance(written, Mapping) else None
        if isinstance(least, Scalar) and least.text == "0" and not spec.sleep_after_ms:
            spec = replace(spec, sleep_after_ms=AFTER_MS_DEFAULT)
        document = cls(reader.file, reader.root.line, metadata, spec)
        reader.report_violations(document.violations())
        return document
