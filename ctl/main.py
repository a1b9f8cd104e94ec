"""Runs a command and maps every outcome to an exit code, an error message and a hint. It is the entry point.

Exit codes: 0 success; 1 failure; 2 usage error; 3 not found; 4 rejected by policy or placement; 5 unreachable; 6
timeout; 130 SIGINT; 129 SIGHUP; 143 SIGTERM. `exec` exits with the remote program's status or, like a shell, with 127
(not found) or 126 (not executable).
"""

import cloudless.aio.interrupts
import cloudless.ctl.cli.preload  # noqa: F401

# isort: split
import gc
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import NoReturn

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli.tree import PROGRAM, root
from cloudless.ctl.cli.typer_internals import Context, MissingParameter, NoArgsIsHelpError
from cloudless.ctl.terminal import signals, streams
from cloudless.ctl.terminal.terminal import sanitize
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.host.deferred_imports import deferred
from cloudless.host.file_errors import explained

INTERRUPTED = 130
# allocations between garbage collections; with the default of 700, they take a tenth of a short command
_ALLOCATIONS = 100_000
# Protobuf imports these for timestamps, and for machines where it has no C extension.
_RARELY_USED = ("calendar", "google.protobuf.internal.python_message")
_LISTED_BY = {"AppNotFound": "apps", "VolumeNotFound": "volumes"}
_SHOWN = 100  # characters of invalid text shown in the error


def run(arguments: Sequence[str] | None = None, app: App | None = None) -> int:
    """Runs one command line and returns its exit code. Never raises and never prints a traceback."""
    app = app or App()
    code = 1
    try:
        answer = _answer(list(sys.argv[1:] if arguments is None else arguments), app)
        code = answer if isinstance(answer, int) else 0
        streams.flush()
        if code == 0 and app.has_called and not app.completes and not signals.has_arrived():
            from cloudless.ctl.renewal import renew_if_due, save_learnt, save_rotated

            save_rotated(app)
            renew_if_due(app)
            save_learnt(app)
        elif app.has_called and app.client.moved_from and not signals.has_arrived():  # as `doctor` with a finding
            from cloudless.ctl.renewal import save_learnt

            save_learnt(app)
    except CloudlessError as error:
        if not error.remedy and error.reason in _LISTED_BY:
            error.remedy = f"`cloudlessctl get {_LISTED_BY[error.reason]} -A` lists those that exist"
        code = app.note_error(error)
    except typer.Exit as ended:
        code = ended.exit_code
    except typer.TyperException as error:
        code = _usage(error)
    except (KeyboardInterrupt, EOFError, typer.Abort) as ended:
        signals.keep(ended)
        code = INTERRUPTED if isinstance(ended, typer.Abort) else _interrupted()
    except BrokenPipeError:  # the reader closed the pipe (`| head`), which is not an error
        streams.drop()
        code = 0
    except UnicodeEncodeError as error:  # output never fails to encode (`streams`), so the input was invalid
        remedy = "names and values must be UTF-8: check the terminal's locale, or the encoding of their file"
        message = f"{error.object[:_SHOWN]!a} is not valid UTF-8"
        code = app.note_error(InvalidArgument(message, reason="NotText", remedy=remedy))
    except OSError as error:
        known = explained(error)
        code = _crash(error, app) if known is None else app.note_error(known)
    except Exception as error:
        signals.keep(error)
        code = _interrupted() if signals.has_arrived() else _crash(error, app)
    finally:
        app.close(code)
    return code


def _answer(arguments: list[str], app: App) -> object:
    """Runs the command, or answers a completion request, and returns its result."""
    if app.completes:
        from cloudless.ctl.cli import completion

        return completion.answer(app)
    # Not `root.main`, which exits with status 1 on a broken pipe.
    with root.make_context(PROGRAM, arguments, obj=app) as context:
        return root.invoke(context)


def _interrupted() -> int:
    """Ends the terminal's `^C` line, and returns the exit code for an interruption."""
    if not signals.is_termination():
        print(file=sys.stderr)  # the terminal shows ^C
    return INTERRUPTED


def _usage(error: typer.TyperException) -> int:
    """Prints a usage error with a hint, and returns exit status 2."""
    if isinstance(error, NoArgsIsHelpError):
        print(error.format_message(), file=sys.stderr)
        return 2
    print(f"error: {error.format_message()}", file=sys.stderr)
    context = getattr(error, "ctx", None)
    if isinstance(error, MissingParameter) and context is not None and (example := _example(context)):
        print(f"hint: for example: {example}", file=sys.stderr)
    elif context is not None:
        print(f"hint: see `{context.command_path} --help`", file=sys.stderr)
    return 2


def _example(context: Context) -> str:
    """Returns the first line of the command's help that calls it."""
    lines = (line.strip() for line in (context.command.help or "").splitlines())
    return next((line for line in lines if line.removeprefix("sudo ").startswith(f"{context.command_path} ")), "")


def _crash(error: Exception, app: App) -> int:
    """Reports an internal error, writes its traceback to a file with --debug, and returns 1."""
    print(f"error: internal error in cloudlessctl: {type(error).__name__}: {sanitize(str(error))}", file=sys.stderr)
    if not app.settings.debug:
        print("hint: run it again with --debug, which writes the details to a file, and report it", file=sys.stderr)
        return 1
    import tempfile
    import traceback

    descriptor, path = tempfile.mkstemp(prefix="cloudlessctl-crash-", suffix=".txt")
    with os.fdopen(descriptor, "w") as file:
        traceback.print_exception(error, file=file)
    print(f"hint: the details are in {path}; attach that file to a bug report", file=sys.stderr)
    return 1


def main() -> NoReturn:
    # `os._exit` does not wait for threads that are blocked on a terminal or a stream.
    with suppress(KeyboardInterrupt):  # an interrupt after `run` has returned
        signals.prepare()
        code = _run_whole()
        os._exit(signals.code(code))
    os._exit(signals.code(INTERRUPTED))


def _run_whole() -> int:
    """Prepares the process, runs the command line, flushes the output and returns the exit code."""
    gc.set_threshold(_ALLOCATIONS)
    # Set before gRPC is imported. Our own error describes a failed handshake better than its log lines.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    streams.prepare()
    with deferred(*_RARELY_USED):
        code = run()
    try:
        streams.flush()
    except OSError:  # `run` has already reported it
        streams.drop()
    sys.stderr.flush()
    return code


if __name__ == "__main__":
    main()
