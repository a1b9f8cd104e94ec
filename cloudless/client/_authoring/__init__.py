"""Writing and testing workflows on the author's machine. Nothing here talks to a fabric.

builder, expression   Python that prints a manifest
scenario              the input, stubs and expectations of one test
stubs                 answer its tasks
trial                 runs a scenario through the engine's `advance`, in virtual time
results               what came of it, and how two results differ
tests                 `WorkflowTest`, which `cloudlessctl workflow test` uses too
"""
