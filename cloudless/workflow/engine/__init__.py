"""Implements the workflow engine. It is pure, so coordinators, the simulator and `workflow test` run the same code.

advance      the one function that computes the next state of a run
limits       the bounds of workflows and runs
model        the graph that YAML and BPMN compile to, the state of a run, its events and its history
transitions  the effect of each event
tokens       how a token passes through a node
payloads     the evaluation and masking of a step's data; `values` has JSON, templates and schemas
schedules    timers, timetables and partitions
ai           the conversation of an `ai` step
"""
