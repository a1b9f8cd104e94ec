"""Lists how each argument of a DAG, an operator and a sensor is treated. A test compares this with the SDK's
signatures.

An argument with a message is reported if its value differs from the default.
"""

from __future__ import annotations

from typing import NamedTuple


class Treatment(NamedTuple):
    kind: str
    message: str = ""
    remedy: str = ""


COMPILED = Treatment("compiled")  # into the workflow, or into the check before a task starts
RUNNER = Treatment("runner")  # Airflow's own code applies it, at the import or in the task
DISPLAY = Treatment("display")  # it changes no run in Airflow either
WARNED, REFUSED = "warned", "refused"
_JOB = 'in executor_config["cloudless"]'


def _all(treatment: Treatment, names: str) -> dict[str, Treatment]:
    """Maps each of the whitespace-separated names to the same treatment."""
    return dict.fromkeys(names.split(), treatment)


def _warned(message: str, remedy: str) -> Treatment:
    return Treatment(WARNED, message, remedy)


_NO_SLA = _warned("has no effect, as in Airflow 3", "use dagrun_timeout or execution_timeout, with a failure callback")
_NO_ORDER = _warned(
    "has no effect: tasks get a pool's slots in the order of arrival", "give urgent ones their own pool"
)

OF_DAG = {
    **_all(COMPILED, "dag_id description schedule start_date end_date catchup is_paused_upon_creation tags params"),
    **_all(COMPILED, "max_active_runs max_active_tasks max_consecutive_failed_dag_runs allowed_run_types"),
    **_all(COMPILED, "dagrun_timeout fail_fast on_success_callback on_failure_callback"),
    **_all(RUNNER, "default_args task_group auto_register template_searchpath template_undefined"),
    **_all(RUNNER, "user_defined_macros user_defined_filters jinja_environment_kwargs render_template_as_native_obj"),
    **_all(DISPLAY, "doc_md dag_display_name owner_links"),
    "sla_miss_callback": _NO_SLA,
    "deadline": _warned("has no effect: its callback is never called", "use dagrun_timeout and on_failure_callback"),
    "access_control": _warned(
        "has no effect: the roles of the namespace apply", "apply the DAG in a namespace that only those users have"
    ),
    "disable_bundle_versioning": _warned(
        "has no effect: a run keeps the code that it started with", "clear its tasks to run them with the latest code"
    ),
    "rerun_with_latest_version": _warned(
        "has no effect", "choose for each rerun, with `workflow rerun --latest` or the API's run_on_latest_version"
    ),
}
OF_OPERATOR = {
    **_all(COMPILED, "task_id start_date end_date trigger_rule inlets outlets pool pool_slots execution_timeout"),
    **_all(COMPILED, "retries retry_delay retry_exponential_backoff max_retry_delay"),
    **_all(COMPILED, "depends_on_past ignore_first_depends_on_past wait_for_downstream"),
    **_all(COMPILED, "max_active_tis_per_dag max_active_tis_per_dagrun"),
    **_all(RUNNER, "dag task_group default_args params email email_on_retry email_on_failure pre_execute post_execute"),
    **_all(RUNNER, "on_execute_callback on_failure_callback on_success_callback on_retry_callback on_skipped_callback"),
    **_all(RUNNER, "do_xcom_push multiple_outputs logger_name allow_nested_operators render_template_as_native_obj"),
    **_all(DISPLAY, "owner doc doc_md doc_json doc_yaml doc_rst task_display_name map_index_template"),
    **_all(_NO_ORDER, "priority_weight weight_rule"),
    "sla": _NO_SLA,
    "retry_policy": _warned("decides whether to retry, but its delays have no effect", "set retry_delay"),
    "wait_for_past_depends_before_skipping": _warned(
        "has no effect: a skipped task does not wait for the previous run", "set depends_on_past on the branching task"
    ),
    "queue": _warned("has no effect: any node may run the task", f"choose nodes with placement {_JOB}"),
    "executor": _warned("has no effect: each task runs in a container", "remove it"),
    "executor_config": _warned('has no effect, except for its key "cloudless"', f"set resources and volumes {_JOB}"),
    "resources": _warned("has no effect", f"set resources {_JOB}"),
    "run_as_user": Treatment(REFUSED, "is not supported", f"set securityContext.runAsUser {_JOB}"),
}
OF_SENSOR = _all(RUNNER, "poke_interval timeout soft_fail mode exponential_backoff max_wait silent_fail never_fail")
