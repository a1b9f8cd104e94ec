"""What an expression can read, and how it fails."""

from cloudless.workflow.expressions.context import Context, ExpressionError, References

__all__ = ["Context", "ExpressionError", "References"]
