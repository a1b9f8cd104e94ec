"""The workflow engine. It is pure, so coordinators, the simulator and `workflow test` run the same code.

graph, limits     what YAML and BPMN compile to, and the bounds of a run
run, history      the state of a run, and the records of what happened to it
events, advance   what can happen to a run, and the one function that computes its next state
handlers          the effect of each event; `interventions` has those of operators
moves             how a token passes through a node; with `repetition`, `joins` and `outcomes`
items, timeouts   the finished items of a fan-out, and the limits of an attempt; `large_inputs` reads large outputs
migration         moves a run to another version
draft, variables  a run while `advance` changes it, and its scoped variables
evaluation        expressions; with `timers`, and the templates and schemas in `values`
calls, hooks      called workflows, and the notifications that accompany a step
inference         the conversation of an `ai` step; `mock_ai` is its mock provider
masking           hides the values of named fields
"""
