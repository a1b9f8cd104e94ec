"""Builds the filter that keeps replicas away from the platforms that one of their images lacks."""

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.coordinator.workloads.core.scheduler.filters import FacetCheck, Filter
from cloudless.core.containers.sources import Source, sources_for
from cloudless.core.model import WorkloadRecord

PLATFORM: Final = "platform"  # the name of the filter and of its facet


def missing_platforms(record: WorkloadRecord) -> Mapping[str, str]:
    """Returns, by platform, an image of the current generation that is not built for it."""
    revision = rollouts.revision_of(record, record.generation)
    return {} if revision is None else revision.missing_platforms


def platform_filters(record: WorkloadRecord) -> tuple[Filter, ...]:
    """Returns a filter for the platforms that an image lacks, or no filter if none is known missing."""
    if not (missing := missing_platforms(record)):
        return ()
    has_fallback = sources_for(record.spec) != (Source.IMAGE,)

    def check(value: tuple[str, bool]) -> str | None:
        platform, runs_containers = value
        if platform not in missing or (has_fallback and not runs_containers):
            return None
        return f"the image {missing[platform]} is not built for {platform}"

    return (Filter(PLATFORM, (FacetCheck(PLATFORM, check),)),)
