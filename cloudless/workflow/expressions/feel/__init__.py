"""Implements FEEL, the expression language of DMN 1.5 and Camunda 8: the subset that docs/bpmn.md states.

An operation that has no answer gives null. Only a limit or a failed `assert` is an error.
"""
