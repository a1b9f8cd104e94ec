"""Builds the command tree: Typer commands and groups that are imported on first use and accept the global flags."""

import importlib
import inspect
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Annotated, Any, Final, get_args, get_origin

import typer
from typer.core import TyperArgument, TyperCommand, TyperGroup, TyperOption

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.typer_internals import BaseCommand, Context, HelpFormatter, Parameter
from cloudless.ctl.cli.words import with_implied_values

PROGRAM: Final = "cloudlessctl"
_SUMMARY_MAX: Final = 100  # characters of a command's first sentence that a list of commands shows

_FIRST_STEPS: Final = """\
Manage a Cloudless fabric: many devices as one pool of compute.

\b
Make this computer a fabric, and add devices (for a server: `machine init`):
  cloudlessctl start
  cloudlessctl join

\b
Deploy the Compose file in this directory, and give the app a host name:
  cloudlessctl compose up -d
  cloudlessctl domain add blog blog.example.org --anyone

\b
Run a batch on all nodes:
  cloudlessctl map photos/*.jpg --results out/ -- python resize.py {}

\b
Diagnose the fabric, or read the logs of the app:
  cloudlessctl doctor
  cloudlessctl compose logs

`cloudlessctl COMMAND --help` explains a command, with examples.
"""

# By heading: name, location and one line of help, so that `--help` imports nothing.
_BY_TASK: Final[Mapping[str, Mapping[str, tuple[str, str]]]] = {
    "Install and connect": {
        "start": ("local.command:start", "Make this computer a fabric, or start it again."),
        "stop": ("local.command:stop", "Stop Cloudless on this computer, and delete nothing."),
        "machine": ("machine.command:machine", "Install Cloudless on machines over SSH, and remove it."),
        "join": ("join:join", "Print a command that joins a machine as a node."),
        "dev": ("dev:dev", "Run a local fabric for development."),
        "login": ("login.command:login", "Log in with an invitation, a password or single sign-on."),
        "logout": ("login.command:logout", "Revoke the token of a login."),
        "config": ("config:config", "Manage contexts: fabric addresses and credentials."),
        "upgrade": ("upgrade.command:upgrade", "Upgrade the coordinators and nodes to a release."),
        "version": ("version:version", "Show the client and coordinator versions."),
        "completion": ("completion:completion", "Print the completion script for a shell."),
    },
    "Deploy apps": {
        "compose": ("compose:compose", "Run a Compose project, with Docker Compose's commands."),
        "apply": ("apply:apply", "Create or update resources from manifests."),
        "app": ("app:app", "Manage apps: their revisions, updates and sources."),
        "domain": ("domain:domain", "Give an app a host name, and control access to it."),
        "secret": ("secret:secret", "Manage secrets and their master key."),
        "configmap": ("configmap:configmap", "Manage config maps."),
        "image": ("image.command:image", "Manage images on nodes."),
        "plan": ("plan:plan", "Preview the changes that an apply would make."),
        "diff": ("diff:diff", "Compare manifests with the live resources."),
    },
    "Change what runs": {
        "scale": ("scale:scale", "Set a workload's number of replicas."),
        "rollout": ("rollout:rollout", "Show, pause, promote, undo or restart rollouts."),
        "wake": ("wake:wake", "Wake a sleeping app or workload."),
        "edit": ("edit:edit", "Edit a resource in your editor."),
        "label": ("label:label", "Set and remove labels."),
        "delete": ("delete:delete", "Delete resources by name, by label or from manifests."),
        "workload": ("workload:workload", "Manage workloads."),
    },
    "Run batches and workflows": {
        "map": ("map.command:map_", "Run a command for each input, on all nodes."),
        "run": ("run:run", "Start a workflow, or run a job or cron workload now."),
        "workflow": ("workflow:workflow", "Develop workflows and operate on their runs."),
        "task": ("task:task", "Answer the forms and approvals of workflow runs."),
        "lineage": ("lineage:lineage", "Show the sources, dependents and freshness of a dataset."),
    },
    "Inspect and diagnose": {
        "doctor": ("doctor.command:doctor", "Diagnose problems in the fabric and suggest fixes."),
        "get": ("get:get", "List resources, or show them by name."),
        "describe": ("describe:describe", "Show the details and status of resources."),
        "logs": ("logs.command:logs", "Print the logs of replicas, or of a run's steps."),
        "events": ("events:events", "List events, or watch them with -w."),
        "top": ("top:top", "Show resource usage, now or over the last 30 days."),
        "disk": ("disk:disk", "Show what Cloudless keeps on disks, and free its caches."),
        "console": ("console:console", "Open the web console in a browser."),
        "dashboard": ("dashboard.command:dashboard", "Monitor and manage the fabric in a terminal UI."),
        "explain": ("explain:explain", "Explain a manifest field or a placement decision."),
        "wait": ("wait:wait", "Wait until workloads, nodes or runs meet a condition."),
        "notify": ("notify:notify", "Send problems to ntfy, mail, chat or a webhook."),
        "log-archive": ("log_archive:log_archive", "Keep the logs of replicas after their node is gone."),
    },
    "Work inside a replica": {
        "exec": ("exec:exec_", "Run a program in a replica."),
        "attach": ("attach:attach", "Stream a running container's output."),
        "cp": ("cp.command:cp", "Copy files to or from a replica or a volume."),
        "port-forward": ("port_forward.command:port_forward", "Forward local ports to a replica."),
        "replica": ("replica:replica", "Inspect replicas."),
    },
    "Store and protect data": {
        "volume": ("volume:volume", "Manage persistent volumes."),
        "bucket": ("bucket:bucket", "Manage buckets, their objects and access keys."),
        "backup": ("backup:backup", "Protect data, inspect its copies, and restore it."),
        "storage": ("storage:storage", "Show the object store's health, and start its maintenance."),
    },
    "Manage nodes and coordinators": {
        "node": ("node:node", "Manage nodes and their join tokens."),
        "drain": ("node:drain", "Move replicas off nodes."),
        "cordon": ("node:cordon", "Mark nodes as unschedulable."),
        "uncordon": ("node:uncordon", "Mark nodes as schedulable."),
        "simulate": ("plan:simulate", "Simulate the loss of nodes or zones."),
        "network": ("network.command:network", "Inspect the network between nodes."),
        "cluster": ("cluster:cluster", "Manage the coordinators and the CA."),
    },
    "Control access": {
        "user": ("user:user", "Manage users, their roles and their credentials."),
        "access": ("access:access", "Reach services from laptops and phones over WireGuard."),
        "exposure": ("exposure:exposure", "List every route, port and public bucket with its audience."),
        "policy": ("policy:policy", "Manage and test policies."),
        "audit": ("audit.command:audit", "List, verify and export the audit log."),
    },
}
TOP: Final = {name: entry for commands in _BY_TASK.values() for name, entry in commands.items()}


def _global_flags(
    context: Annotated[
        str | None, typer.Option("--context", metavar="NAME", help="Context to use.  [env: CLOUDLESS_CONTEXT]")
    ] = None,
    config_file: Annotated[
        str | None, typer.Option("--config", metavar="FILE", help="Contexts file.  [env: CLOUDLESS_CONFIG]")
    ] = None,
    token_file: Annotated[
        str | None,
        typer.Option("--token-file", metavar="FILE", help="File with a bearer token.  [env: CLOUDLESS_TOKEN_FILE]"),
    ] = None,
    namespace: Annotated[
        str | None, typer.Option("-n", "--namespace", metavar="NAME", help="Namespace.  [env: CLOUDLESS_NAMESPACE]")
    ] = None,
    request_timeout: Annotated[
        str | None, typer.Option("--request-timeout", metavar="DURATION", help="Timeout per request.  [default: 30s]")
    ] = None,
    stale: Annotated[bool | None, typer.Option("--stale", help="Allow stale reads from any coordinator.")] = None,
    verbose: Annotated[
        bool | None, typer.Option("-v", "--verbose", help="Log each API call, and every warning, to stderr.")
    ] = None,
    debug: Annotated[bool | None, typer.Option("--debug", hidden=True, help="Write crash reports to a file.")] = None,
) -> None:
    """Declares the flags that every command and group accepts. The one nearest to the command wins."""


def _build(function: Callable[..., Any], name: str, **settings: Any) -> BaseCommand:
    """Builds a command-line command from the function, using Typer."""
    application = typer.Typer(add_completion=False, rich_markup_mode=None)
    application.command(name, **settings)(function)
    return typer.main.get_command(application)


_GLOBAL_FLAGS: Final = tuple(_build(_global_flags, PROGRAM).params)
COMMON: Final = tuple(option.name or "" for option in _GLOBAL_FLAGS)


def _refuse_empty(command: BaseCommand, ctx: Context, words: Sequence[str], allowed: Collection[str] = ()) -> None:
    """Rejects empty values, which usually come from an unset variable: `-f ''` would read the current directory,
    `-l ''` match every label and `-n ''` select another namespace. It checks the raw words, because an empty path
    converts to `.`."""
    if ctx.resilient_parsing:
        return
    given, _, _ = command.make_parser(ctx).parse_args(args=list(words))
    for param in command.params:
        values = given.get(param.name or "")
        for value in values if isinstance(values, list | tuple) else (values,):
            if isinstance(value, str) and not value.strip() and param.name not in allowed:
                what = param.opts[0] if isinstance(param, TyperOption) else "an argument"
                raise usage(f"{what} is empty", "give it a value; in a script, check for an unset variable")


def _take_global_flags(ctx: Context) -> App:
    """Moves the global flags from the parsed parameters to the App's settings."""
    app = ctx.ensure_object(App)
    names = [param.name for param in ctx.command.params if param.name and param in _GLOBAL_FLAGS]
    app.settings.update({name: ctx.params.pop(name) for name in names})
    return app


def _help_flags(command: BaseCommand) -> list[str]:
    """Returns those of `-h` and `--help` that the command does not use otherwise. They are no context setting, because
    a command caches the flags of the first context that it is used with."""
    taken = {flag for param in command.params for flag in (*param.opts, *param.secondary_opts)}
    return [flag for flag in ("-h", "--help") if flag not in taken]


def option_rows(params: Iterable[Parameter], ctx: Context) -> list[tuple[str, str]]:
    """Returns each visible option's flags and help, without Typer's ranges, such as `[x>=0]`: an error states them."""
    records = (param.get_help_record(ctx) for param in params if isinstance(param, TyperOption))
    bounds = r"(?:[\d.-]+<=?)?x[<>]=?[\d.-]+"
    ranges = rf"; {bounds}|(?<=\[){bounds}; |  \[{bounds}\]"
    return [(record[0], re.sub(ranges, "", record[1])) for record in records if record]


def _format_options(command: BaseCommand, ctx: Context, formatter: HelpFormatter) -> None:
    with formatter.section("Options"):
        formatter.write_dl(option_rows(command.get_params(ctx), ctx))


class Command(TyperCommand):
    """A command that accepts the global flags beside its own. Declare one with `command`."""

    bare_flags: Mapping[str, str] = {}
    may_be_empty: Collection[str] = ()

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """Adjusts how the parameters appear in help, and adds the global flags that the command lacks."""
        super().__init__(*args, **kwargs)
        for param in self.params:
            if param.metavar is None and (choices := getattr(param.type, "choices", None)):
                param.metavar = ("{%s}" if param.required else "[%s]") % "|".join(choices)
            if isinstance(param, TyperOption) and "[default: " in (param.help or ""):
                param.show_default = False  # its value only stands for the one that the help states
            if isinstance(param, TyperArgument):
                param.hidden = True  # from the list of parameters: the usage line shows it
        own = {option for param in self.params for option in param.opts}
        self.params += [option for option in _GLOBAL_FLAGS if not own.intersection(option.opts)]

    @property
    def valued_flags(self) -> set[str]:
        """Returns the flags that take a value."""
        options = [param for param in self.params if isinstance(param, TyperOption)]
        return {flag for option in options if not option.is_flag for flag in option.opts}

    def get_help_option_names(self, ctx: Context) -> list[str]:
        return _help_flags(self)

    def format_options(self, ctx: Context, formatter: HelpFormatter) -> None:
        _format_options(self, ctx, formatter)

    def collect_usage_pieces(self, ctx: Context) -> list[str]:
        # Typer would put braces around the metavar of a required argument.
        return ["[OPTIONS]", *(param.human_readable_name for param in self.params if isinstance(param, TyperArgument))]

    def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
        """Parses the arguments after filling in implied flag values, and rejects empty values."""
        words = with_implied_values(args, self.bare_flags, valued=self.valued_flags)
        left = super().parse_args(ctx, list(words))
        _refuse_empty(self, ctx, words, self.may_be_empty)
        return left

    def invoke(self, ctx: Context) -> object:
        """Applies the global flags, checks the settings, and runs the command."""
        app = _take_global_flags(ctx)
        app.command = ctx.command_path
        app.settings.check()
        return super().invoke(ctx)


def _load(location: str) -> BaseCommand:
    """Imports the command at `MODULE:NAME`, below `cloudless.ctl.commands`."""
    module, _, attribute = location.partition(":")
    found: BaseCommand = getattr(importlib.import_module(f"cloudless.ctl.commands.{module}"), attribute)
    return found


class Group(TyperGroup):
    """Implements a group of commands. It imports those in `lazy` on first use, accepts the spellings in
    `aliases.ALIASES`, and suggests a command for an unknown name. With `headings`, its help lists the commands under
    those, in their order."""

    def __init__(
        self,
        *,
        lazy: Mapping[str, tuple[str, str]] | None = None,
        headings: Mapping[str, Collection[str]] | None = None,
        **kwargs: Any,
    ) -> None:
        """Creates the group with its lazy commands and help headings, and adds the global flags."""
        super().__init__(no_args_is_help=True, rich_markup_mode=None, suggest_commands=False, **kwargs)
        self.lazy = dict(lazy or {})
        self.headings = headings or {}
        self.params += _GLOBAL_FLAGS

    def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
        """Parses the arguments, refuses empty values among them, and returns those that are left."""
        left = super().parse_args(ctx, list(args))
        _refuse_empty(self, ctx, args)
        return left

    def invoke(self, ctx: Context) -> object:
        """Applies the global flags that were given to this group, and then invokes the subcommand."""
        _take_global_flags(ctx)
        return super().invoke(ctx)

    def get_help_option_names(self, ctx: Context) -> list[str]:
        return _help_flags(self)

    def add(self, *commands: BaseCommand) -> None:
        for added in commands:
            self.add_command(added)

    def add_lazy(self, name: str, location: str) -> None:
        """Adds a command that is imported only when it runs or is listed."""
        self.lazy[name] = (location, "")

    def list_commands(self, ctx: Context) -> list[str]:
        """Returns the names of loaded and lazy commands, in the order of the headings and then sorted."""
        names = self.commands.keys() | self.lazy.keys()
        ordered = [name for listed in self.headings.values() for name in listed]
        return [*ordered, *sorted(names.difference(ordered))]

    def get_command(self, ctx: Context, name: str) -> BaseCommand | None:
        """Returns the command of this name or alias, importing it if it is lazy, or None."""
        if name in self.lazy:
            return _load(self.lazy[name][0])
        if name in self.commands:
            return self.commands[name]
        return _aliased(ctx, "" if self is root else self.name or "", name)

    def resolve_command(self, ctx: Context, args: list[str]) -> Any:
        """Resolves the subcommand in the arguments, and raises with suggestions if it is unknown."""
        name = args[0] if args else ""
        if name and not name.startswith("-") and not ctx.resilient_parsing and self.get_command(ctx, name) is None:
            from cloudless.ctl.cli.suggestions import unknown_command

            raise unknown_command(ctx.command_path, name, self.list_commands(ctx), followed_by=args[1:])
        return super().resolve_command(ctx, args)

    def format_options(self, ctx: Context, formatter: HelpFormatter) -> None:
        """Writes the options and commands; a group with headings lists its commands first."""
        if not self.headings:
            super().format_options(ctx, formatter)
            return
        self.format_commands(ctx, formatter)
        _format_options(self, ctx, formatter)

    def format_commands(self, ctx: Context, formatter: HelpFormatter) -> None:
        names = self.list_commands(ctx)
        width = max(map(len, names), default=0)
        for heading, listed in (self.headings or {"Commands": names}).items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), self._summary(ctx, name)) for name in listed])

    def _summary(self, ctx: Context, name: str) -> str:
        """Returns the command's one-line help, without importing a lazy one that has a stored summary."""
        if summary := self.lazy.get(name, ("", ""))[1]:
            return summary
        found = self.get_command(ctx, name)
        return found.get_short_help_str(_SUMMARY_MAX) if found else ""


def _aliased(ctx: Context, group: str, name: str) -> BaseCommand | None:
    """Returns the command that an alias runs, if any. A former group, such as `auth`, consists of its aliases."""
    from cloudless.ctl import aliases

    if alias := aliases.below(group).get(name):
        return _load(alias.own) if alias.own else _named(ctx, alias.current)
    if group or not name or not (moved := aliases.below(name)):
        return None
    names = "; ".join(f"`{word}` is now `{target.current}`" for word, target in moved.items())
    commands = {word: _named(ctx, target.current) for word, target in moved.items()}
    return Group(name=name, help=f"These commands have new names: {names}.", commands=commands)


def _named(ctx: Context, words: str) -> BaseCommand:
    """Returns the command at a path of words below the root, such as `user whoami`."""
    found: BaseCommand | None = root
    for word in words.split():
        assert isinstance(found, Group)
        found = found.get_command(ctx, word)
    assert found is not None
    return found


def command(
    name: str,
    *,
    help: str | None = None,
    cls: type[Command] = Command,
    bare_flags: Mapping[str, str] | None = None,
    may_be_empty: Collection[str] = (),
) -> Callable[[Callable[..., int | None]], Command]:
    """Declares a command. The function's docstring is its help, and an `int` result is its exit code.

    The function takes the App, then parameters annotated with `typer.Option` or `typer.Argument`. A repeatable option
    or variadic argument is a `tuple[T, ...]`. `bare_flags` maps each flag whose value is optional to the value that
    the bare flag implies. `may_be_empty` names the parameters that accept an empty string.
    """

    def declare(function: Callable[..., int | None]) -> Command:
        made = _build(_callback(function), name, cls=cls, help=help or inspect.getdoc(function))
        assert isinstance(made, Command)
        made.bare_flags, made.may_be_empty = bare_flags or {}, may_be_empty
        return made

    return declare


def _callback(function: Callable[..., int | None]) -> Callable[..., int | None]:
    """Adapts a command function to Typer, which passes a Context in place of the App, and lists in place of tuples."""

    def callback(ctx: typer.Context, **values: object) -> int | None:
        """Calls the command's function with the App and the parsed values, with lists as tuples."""
        arguments = {name: tuple(value) if isinstance(value, list) else value for name, value in values.items()}
        return function(ctx.ensure_object(App), **arguments)

    _, *own = inspect.signature(function, eval_str=True).parameters.values()
    context = inspect.Parameter("ctx", inspect.Parameter.POSITIONAL_OR_KEYWORD, annotation=typer.Context)
    callback.__signature__ = inspect.Signature([context, *map(_as_list, own)])  # type: ignore[attr-defined]
    return callback


def _as_list(parameter: inspect.Parameter) -> inspect.Parameter:
    """Returns the parameter with a tuple annotation changed to a list, for Typer."""
    base, declaration = get_args(parameter.annotation)
    if get_origin(base) is not tuple:
        return parameter
    return parameter.replace(annotation=Annotated[list[get_args(base)[0]], declaration])  # type: ignore[misc]


def with_examples(text: str, *calls: str) -> str:
    """Returns a generated command's help, with examples. Each call is a command line without the program's name."""
    return f"{text}\n\n\b\n" + "\n".join(f"{PROGRAM} {call}" for call in calls)


def group(name: str, help: str, *, headings: Mapping[str, Collection[str]] | None = None) -> Group:
    return Group(name=name, help=help, headings=headings)


root = Group(
    name=PROGRAM,
    lazy=TOP,
    headings=_BY_TASK,
    help=_FIRST_STEPS,
    context_settings={"max_content_width": 100},
)
