"""Names all resource types that `cloudlessctl` can list. Importing this module loads none of them."""

from typing import Final

from cloudless.resources import KINDS, Kind
from cloudless.resources import NODE as NODE
from cloudless.resources import WORKLOAD as WORKLOAD

# Types without a manifest.
REPLICA: Final = Kind("Replica", "replicas", aliases=("rep", "reps", "pods", "pod", "po"), in_get_all=True)
RUN: Final = Kind("Run", "runs", aliases=("workflowruns", "workflowrun"))
EVENT: Final = Kind("Event", "events", aliases=("ev",))
PROBLEM: Final = Kind("Problem", "problems")
TOKEN: Final = Kind("Token", "tokens", aliases=("tok",), namespaced=False)
USER: Final = Kind("User", "users", namespaced=False)

TYPES: Final = (WORKLOAD, NODE, REPLICA, *KINDS, RUN, EVENT, PROBLEM, TOKEN, USER)
ALL: Final = tuple(kind for kind in TYPES if kind.in_get_all)
# The kinds that users create from manifests, in reverse apply order.
APPLIED: Final = tuple(sorted((WORKLOAD, *KINDS), key=lambda kind: -kind.apply_order))
# Words for the workloads of one `spec.type`.
WORKLOAD_SUBSETS: Final = {"jobs": "job", "crons": "cron", "cronjobs": "cron", "cj": "cron"}
