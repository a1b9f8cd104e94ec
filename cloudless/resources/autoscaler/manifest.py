"""Autoscaler manifests."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.autoscaler.model import (
    AutoscalerMetric,
    AutoscalerSpec,
    ScalingPolicy,
    ScalingRules,
    validate_autoscaler,
)
from cloudless.resources.document import Document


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
            "container": "Container whose use counts; all containers when left out.",
            "utilization": "Target as a percentage of the request.",
            "average": "Target per replica, such as 200m, 500Mi or 10.",
        },
        ScalingPolicy: {
            "replicas": "Largest change in replicas.",
            "percent": "Largest change as a percentage of the replicas.",
            "period_ms": "Length of the period.",
        },
        ScalingRules: {
            "stabilization_seconds": (
                "Window in which the most cautious recommendation counts; 0 upwards and 300 downwards by default."
            ),
            "policies": "Limits on the rate of change.",
            "select": (
                "Max takes the policy that allows most, Min the one that allows least, and Disabled none; Max "
                "by default."
            ),
        },
        AutoscalerSpec: {
            "workload": "Name of the workload to scale.",
            "min_replicas": "Fewest replicas; 1 when left out.",
            "max_replicas": "Most replicas.",
            "metrics": "Targets; 80 percent of the CPU request when left out.",
            "scale_up": "Rate of adding replicas.",
            "scale_down": "Rate of removing replicas.",
        },
    }
