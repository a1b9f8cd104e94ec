"""Builds and tests workflows on the author's machine. Nothing here talks to a fabric.

builder, expression   Python that prints a manifest
scenario              the input, stubs and expectations of one test
stubs                 answer its tasks
runner                runs a scenario through the engine's `advance`, in virtual time
results               its result, and the differences between two results
tests                 `WorkflowTest`, which `cloudlessctl workflow test` uses too
"""
