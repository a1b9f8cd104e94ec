"""The user's side of the model test: the checkout, the data that was written, and what the current step asked for."""

from __future__ import annotations

import enum
import random
import subprocess
import warnings
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.client import Client
from cloudless.core.model import Workload
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import App
from cloudless.resources.volume.model import PersistentVolume
from cloudless.testing.changes.audiences import Audiences
from cloudless.testing.changes.source import APP, MOUNTS, Source, compose_file, manifests
from cloudless.testing.changes.stage import DB, ROWS, WEB, Container, Facts, Reach, Stage
from cloudless.testing.ctl import here
from cloudless.testing.network.git_servers import Repository

DIRECTORIES: Final = ("small", "large")
CONTESTED: Final = ("a", "b", "c", "d")  # files that both the user and the application write
OLD: Final = ("old-1", "old-2", "old-3")  # files that the user deletes in git
UNTRACKED: Final = "document-"  # begins the names of the user's files that are in no commit
NO_ANSWER: Final = "gets no answer"  # of a host that has lost its service


class Form(enum.Enum):
    COMPOSE = "a Compose app"
    PLAIN = "a Compose project that begins without an app"
    MANIFESTS = "an app of manifests"


class Result(NamedTuple):
    ok: bool
    said: str


@dataclass
class Asked:
    """What one step asked for, and what its commands claimed. By default, nothing may be lost, stopped or opened."""

    may_stop: set[str] = field(default_factory=set)  # roles
    may_lose: set[str] = field(default_factory=set)  # items of `Observation.protections`
    may_delete: set[str] = field(default_factory=set)  # volumes, with their protection
    untouched: set[str] = field(default_factory=set)  # roles whose containers must stay the same ones
    stopped: set[str] = field(default_factory=set)  # roles that are claimed not to run
    running: set[str] = field(default_factory=set)  # and to run
    deployed: Source | None = None  # claimed to be applied
    files: dict[str, str | bool] = field(default_factory=dict)  # claimed to be deployed, by path; False: deleted
    through: str = ""  # the entry point that has claimed that
    admitted: dict[str, frozenset[str]] = field(default_factory=dict)  # at least these visitors get into each host
    disturbed: bool = False  # a fault may restart containers, and make commands fail


class Project:
    def __init__(self, stage: Stage, directory: Path, chance: random.Random, form: Form, log: Callable[[str], None]):
        self.stage, self.directory, self.chance, self.form, self.log = stage, directory, chance, form, log
        self.stack = ExitStack()  # until the sequence ends
        self.client = Client.from_context(config_file=stage.context_file, namespace=stage.namespace)
        self.stack.callback(self.client.close)
        self.home = directory / "first/shop"
        self.source = Source(sleeps=form is Form.COMPOSE and chance.random() < 0.4)
        if stage.sites is not None and form is not Form.MANIFESTS and chance.random() < 0.6:
            self.source = replace(self.source, audience="anyone")
        self.repository: Repository | None = None
        self.git_url = ""
        self.asked = Asked()
        self.audiences = Audiences()
        self.deployed: Source | None = None  # by the last step that has changed the app, if it was a deployment
        self.replaceable: set[tuple[str, str]] = set()  # the volumes and names of files that the user has given up
        self.serving: list[Container] = []  # before the current step
        self.facts: defaultdict[str, Facts] = defaultdict(dict)  # by volume
        self.snapshots: dict[str, tuple[str, Facts]] = {}  # the user's, by name: the volume, and its facts then
        self.damaged: set[str] = set()  # volumes that a breaking image had, since they were last read
        self.reach = Reach.NOBODY  # the widest that may be in effect
        self.tags: dict[int, str] = {}  # of each version of the database's image
        self.broken_tags: set[str] = set()  # a node may still have a broken image under them
        self.has_failed = False  # an image has broken since the last rollback
        self.seed_runs = 0  # of the service that has finished; 0: there is none
        self.counts: Counter[str] = Counter()
        stage.publish(WEB, "1", 0)
        self.publish(self.source.tag)
        self.home.mkdir(parents=True)
        for name in () if form is Form.MANIFESTS else DIRECTORIES:
            (self.home / name).mkdir()
            for file in ("users", self.text(UNTRACKED[:-1]), *CONTESTED[:2], *OLD):
                (self.home / name / file).write_text(self.text("user"))
        self.commit_locally()

    @property
    def file(self) -> Path:
        return self.home / ("shop.yaml" if self.form is Form.MANIFESTS else "compose.yaml")

    @property
    def timeout(self) -> str:
        return f"--timeout={self.stage.patience_s}s"

    def text(self, author: str) -> str:
        return f"{author}-{self.chance.getrandbits(48):x}"

    def save(self, source: Source) -> None:
        self.file.write_text((manifests if self.form is Form.MANIFESTS else compose_file)(source, self.stage))

    def tracked(self) -> dict[str, str]:
        """The files of a commit."""
        paths = (each for each in sorted(self.home.rglob("*")) if each.is_file() and UNTRACKED not in each.name)
        return {str(each.relative_to(self.home)): each.read_text() for each in paths if ".git" not in each.parts}

    def git(self, *words: str) -> None:
        """Runs git in the user's checkout."""
        identity = ("-c", "user.name=user", "-c", "user.email=user@example.org")
        subprocess.run(["git", *identity, *words], cwd=self.home, check=True, capture_output=True)

    def commit_locally(self) -> None:
        if not (self.home / ".git").exists():
            self.git("init", "-q")
        self.git("add", "-A", "--", ".", f":!*{UNTRACKED}*")
        self.git("commit", "-q", "--allow-empty", "-m", "Change the project")

    def publish(self, tag: str = "", *, breaks: bool = False) -> str:
        """Pushes a new version of the database, by default under a new tag. Returns the tag."""
        version = len(self.tags) + 1
        tag = self.tags[version] = tag or str(version)
        self.log(f"  version {version} gets the tag {tag}" + (", and breaks" if breaks else ""))
        self.has_failed |= breaks
        self.broken_tags |= {tag} if breaks else set()
        self.stage.publish(DB, tag, version, breaks=breaks)
        return tag

    # Commands

    def ctl(self, *words: str, **variables: str) -> Result:
        done = here(self.stage, "-n", self.stage.namespace, *words, check=False, variables=variables)
        return self.report(f"cloudlessctl {' '.join(words)}", Result(not done.returncode, done.stdout + done.stderr))

    def compose(self, *words: str) -> Result:
        return self.ctl("compose", "-f", str(self.file), *words)

    def call(self, what: str, function: Callable[[], object]) -> Result:
        try:
            with warnings.catch_warnings(record=True, action="always") as warned:
                function()
            return self.report(what, Result(True, "\n".join(f"warning: {each.message}" for each in warned)))
        except CloudlessError as error:
            return self.report(what, Result(False, f"error: {error}"))

    def report(self, what: str, result: Result) -> Result:
        self.log(f"  {what}: {'ok' if result.ok else 'failed'}")
        self.audiences.may_not_answer |= result.ok and NO_ANSWER in result.said
        for line in result.said.splitlines():
            self.log(f"    {line}")
        return result

    # The fabric's records

    def app(self) -> App | None:
        return next(
            (each for each in self.client.resources(App).list() if each.history and each.metadata.name == APP), None
        )

    def workloads(self, role: str = "") -> list[Workload]:
        """Those of the project."""
        return [each for each in self.client.workloads.list() if role_of(each) in ((role,) if role else (DB, WEB))]

    def volumes(self) -> dict[str, PersistentVolume]:
        listed = self.client.resources(PersistentVolume).list()
        return {each.metadata.name: each for each in listed if not (each.deleting or each.status.copy_of)}

    def mounts(self, container: Container) -> dict[str, str]:
        """The volume at each path."""
        attached = [each.volume for each in self.client.replicas.get(container.replica).volumes]
        if container.role == DB:
            return {ROWS: attached[0]}
        return {path: volume for path in (*MOUNTS, "/image") for volume in attached if path[1:] in volume}

    def differing(self) -> dict[str, set[str]]:
        """Returns the files that the fabric names as different from their source, by volume."""
        return {
            name: {*volume.status.unapplied_files, *volume.status.left_files}
            for name, volume in self.volumes().items()
            if not volume.status.kept_from
        }

    def note_app_deleted(self) -> None:
        """What was edited in the console goes with the app's revisions. So do its pinned images, and a tag then means
        what a node has cached."""
        if self.source.tag in self.broken_tags:
            self.source = replace(self.source, tag=self.publish())
        if self.audiences.is_overruled_in_console:
            self.audiences.overruled = ""

    def works(self, *roles: str) -> bool:
        return {each.role for each in self.serving}.issuperset(roles)


def role_of(workload: Workload) -> str:
    return next((each.value for each in workload.spec.containers[0].env if each.name == "ROLE"), "")
