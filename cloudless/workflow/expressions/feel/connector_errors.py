"""Defines the functions of a connector's error expression. Each only builds a context for the connector."""

from __future__ import annotations

from cloudless.workflow.expressions.feel.builtin import builtin
from cloudless.workflow.expressions.meter import Meter


@builtin("bpmnError", "errorCode:string, errorMessage:any?, variables:any?")
def _bpmn_error(_: Meter, code: str, message: object = None, variables: object = None) -> dict[str, object]:
    return {"errorType": "bpmnError", "code": code, "message": message, "variables": variables}


@builtin("jobError", "errorMessage:any, variables:any?, retries:any?, retryBackoff:any?")
def _job_error(
    _: Meter, message: object, _variables: object = None, retries: object = None, _backoff: object = None
) -> object:
    return {"errorType": "jobError", "message": message, "retries": retries}


@builtin("ignoreError", "variables:any?")
def _ignore_error(_: Meter, variables: object = None) -> dict[str, object]:
    return {"errorType": "ignoreError", "variables": variables}
