"""Re-exports names from Typer's private packages, which no other module imports.

Typer has no public name for its completion engine, nor for the classes in the signatures of the methods that
`TyperCommand` and `TyperGroup` let a subclass override. pyproject.toml therefore allows one minor release of Typer.
"""

from typer._click import Command as BaseCommand
from typer._click import Context, HelpFormatter, Parameter
from typer._click.exceptions import MissingParameter, NoArgsIsHelpError
from typer._click.shell_completion import CompletionItem, ShellComplete, split_arg_string

__all__ = [
    "BaseCommand",
    "CompletionItem",
    "Context",
    "HelpFormatter",
    "MissingParameter",
    "NoArgsIsHelpError",
    "Parameter",
    "ShellComplete",
    "split_arg_string",
]
