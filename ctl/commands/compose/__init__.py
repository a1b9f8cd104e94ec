"""Defines `compose`, which runs Docker Compose's commands on the app of the project in the working directory.

project     finds the project's files and name, and its deployed services; every command starts with `Project.of`
front_end   builds, uploads and prints for a deployment, also for `apply` and `app apply`
news        lets `up` say each fact once
started     waits until services have started

The other modules have the commands.
"""

from typing import Annotated, Final

import typer

from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Group, command

_COMMANDS: Final = {
    "up": ("compose.up:up", "Create or update the project's app, and start its services."),
    "down": ("compose.down:down", "Stop and remove the project's services."),
    "ps": ("compose.listing:ps", "List the project's replicas."),
    "logs": ("compose.logs:logs", "Print the logs of services."),
    "cp": ("compose.files:cp", "Copy files to or from a service."),
    "pull": ("compose.images:pull", "Pull the newest images, for the next `up`."),
    "build": ("compose.images:build", "Build images, and send them to the nodes."),
    "config": ("compose.files:config", "Validate the project, and print it as one file."),
    "stop": ("compose.stopping:stop", "Stop services, and keep their data."),
    "start": ("compose.stopping:start", "Start stopped and exited services."),
    "restart": ("compose.stopping:restart", "Stop services and start them again."),
    "kill": ("compose.stopping:kill", "Stop services at once, or send them a signal."),
    "pause": ("compose.pausing:pause", "Freeze the processes of services."),
    "unpause": ("compose.pausing:unpause", "Let paused services go on."),
    "top": ("compose.watching:top", "List the processes of services."),
    "stats": ("compose.watching:stats", "Show what services use of CPU, memory and network."),
    "exec": ("compose.executing:exec_", "Run a command in a running service."),
    "run": ("compose.running:run", "Run one command in a new container of a service."),
    "ls": ("compose.listing:ls", "List the namespace's Compose projects."),
}

Services = Annotated[tuple[str, ...], typer.Argument(metavar="[SERVICE...]")]
Index = Annotated[int, options.number("--index", "Only this replica of each service, from 1.", max=10**4)]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Report what would change, and change nothing.")]
RemoveOrphans = Annotated[bool, typer.Option("--remove-orphans", help="Remove services that are not in the files.")]


@command("compose")
def _flags(
    app: App,
    *,
    files: Annotated[
        tuple[str, ...], options.path("-f", "--file", allow_dash=True, help="Compose file, or - for stdin; repeatable.")
    ] = (),
    project_name: Annotated[
        str, typer.Option("-p", "--project-name", metavar="NAME", help="Project name; its directory's by default.")
    ] = "",
    profiles: options.Profiles = (),
    env_files: options.EnvFiles = (),
    project_directory: options.ProjectDirectory = "",
) -> None:
    """Run a Compose project as an app, with Docker Compose's commands.

    The project is compose.yaml or docker-compose.yml in the working directory or a parent, with its override file and
    .env. These options go before the command. Commands that need no file also work with -p alone.

    \b
    cloudlessctl compose up -d
    cloudlessctl compose logs -f web
    cloudlessctl compose -p shop down
    """
    settings = ComposeSettings(profiles, env_files, project_name, project_directory)
    app.settings.update({"compose_files": files, "compose_settings": settings})


compose = Group(name="compose", lazy=_COMMANDS, help=_flags.help, callback=_flags.callback)
compose.params = list(_flags.params)
