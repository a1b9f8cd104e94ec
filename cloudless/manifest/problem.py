"""Re-exports `Problem`, an error at a position in a manifest."""

from cloudless.yamlfile.problem import Problem

__all__ = ["Problem"]
