"""Defines log schemas, the versions of the entry format.

Each entry carries the oldest schema that can represent it, and at least `OLDEST_SCHEMA`, so members of different
versions agree on which entries they understand. `versions` keeps a command out of the log until every member supports
its schema, which field declarations determine (`cloudless.core.since`).
"""

from typing import Final

from cloudless.coordinator.core.commands import AnnounceCoordinator, CreateToken, EnrollCoordinator, RemoveCoordinator

SCHEMA: Final = 20  # the newest schema that this software understands

# From these schemas on, apply behaves differently. Entries carry no flag for that, so members go by the schemas that
# all coordinators have announced in the log (`versions.level`), also when they replay a stored log.
KEPT_RUNS_SCHEMA: Final = 11  # it keeps the results and version of runs
REPEATS_SCHEMA: Final = 12  # it leaves the results of plans out of the deduplication cache
CORRECTED_TIMES_SCHEMA: Final = 12  # it accepts plans that reset run times written by a wrong clock
RECOUNTED_SCHEMA: Final = 12  # it stops no ready replica if the plan counted on replicas that have since been lost
REWORDED_SCHEMA: Final = 17  # it writes the reworded texts of some events and refusals
REVISIONS_SCHEMA: Final = 18  # it prepares new generations, and remembers which revisions have failed
OUTCOMES_SCHEMA: Final = 19  # it sizes a restored volume by its snapshot
KEPT_FILES_SCHEMA: Final = 20  # it remembers the files of removed replicas, and the finished ones of removed nodes

# The commands that form a cluster. `versions` relies on them, so it never blocks them.
FOUNDATION: Final = frozenset({CreateToken, EnrollCoordinator, AnnounceCoordinator, RemoveCoordinator})
