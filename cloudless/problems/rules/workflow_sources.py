"""Finds problems of what workflows are made from: a stale import of DAG files, and images with too few copies."""

from collections.abc import Iterator

from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.problems.model import Facts, Problem, Severity


def problems(facts: Facts) -> Iterator[Problem]:
    for pipeline in facts.pipelines:
        namespace, name = pipeline.namespace, pipeline.workflow
        if stale := pipeline.source.stale_settings:
            cause = f"its tasks or schedule may be outdated: {', '.join(stale[:5])} changed after its file was imported"
            step = f"`cloudlessctl workflow reimport {name} -n {namespace}` imports the stored project again"
            yield Problem(Severity.WARNING, "workflow", name, "ImportStale", cause, step, namespace)
        if pipeline.source.copies_files:
            cause = "its image is of release 0.3, so a task can miss files that another wrote in a new directory"
            step = "apply its DAG files again; the workspace keeps its files"
            yield Problem(Severity.WARNING, "workflow", name, "ImageOutdated", cause, step, namespace)
        for image in (image for image in pipeline.source.images if image.at_risk):
            if image.nodes:
                cause = f"only node {image.nodes[0]} has its image {image.reference}"
                step = (
                    "keep the files that it was built from, and start another node that can run it, which gets a copy"
                )
                yield Problem(Severity.WARNING, "workflow", name, "ImageAtRisk", cause, step, namespace)
                continue
            is_built, lost = image.reference.startswith(f"{BUILT_REGISTRY}/"), ", ".join(image.lost_nodes)
            cause = f"no node has its image {image.reference}" + (f", except the lost {lost}" if lost else "")
            step = (
                "apply its files again, which builds the image" if is_built else "run `cloudlessctl image import` again"
            )
            step = f"start {lost}, or {step}" if lost else step
            severity = Severity.ERROR if is_built else Severity.WARNING  # a registry may have an imported one
            yield Problem(severity, "workflow", name, "ImageLost", cause, step, namespace)
