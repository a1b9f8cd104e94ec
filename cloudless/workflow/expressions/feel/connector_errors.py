"""The functions of a connector's error expression. Each only builds a context, which the connector then reads."""

from __future__ import annotations

from typing import Any

from cloudless.workflow.expressions.feel.builtin import builtin
from cloudless.workflow.expressions.meter import Meter


@builtin("bpmnError", "errorCode:string, errorMessage:any?, variables:any?")
def _bpmn_error(_: Meter, code: str, message: Any = None, variables: Any = None) -> dict[str, Any]:
    return {"errorType": "bpmnError", "code": code, "message": message, "variables": variables}


@builtin("jobError", "errorMessage:any, variables:any?, retries:any?, retryBackoff:any?")
def _job_error(_: Meter, message: Any, _variables: Any = None, retries: Any = None, _backoff: Any = None) -> Any:
    return {"errorType": "jobError", "message": message, "retries": retries}


@builtin("ignoreError", "variables:any?")
def _ignore_error(_: Meter, variables: Any = None) -> dict[str, Any]:
    return {"errorType": "ignoreError", "variables": variables}
