"""Defines the Workflow kind: its model, its manifest, and the compilers to the engine's graph.

model, docs       the spec
compiler          `compile_workflow`, which also validates; `checker` collects its violations
steps, ordering   the nodes of steps, and the order between them
job_steps         job steps and their templates
builtin_steps     the tasks of the built-in worker: http, ai, notify and lineage
bpmn              the compiler for BPMN files

A step's node has the id NAME, or OUTER.NAME if it is nested. The id of a hidden node contains a colon.

The input of a task, by executor:

    job      {"input": ..., "containers": [{"command": [], "args": [], "env": {}}], "initContainers": [...]}
             `job_steps.filled(find_step(spec, node).job, input)` gives the WorkloadSpec of an attempt.
    worker   the step's `input`, or null
    call     the same
    human    {"title": ..., "input": ...}; the type is form or approval, and `Node.schema` is that of the answer.
             The answer to an approval is {"approved": bool, "comment": text, "by": user}.
             A BPMN user task has the type user, and gets the visible variables.
"""
