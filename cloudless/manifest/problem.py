"""One thing that is wrong with a manifest; defined beside the loader."""

from cloudless.yamlfile.problem import Problem

__all__ = ["Problem"]
