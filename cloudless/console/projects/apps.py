"""Serves the source of an app's revision, the difference of two, and the setup of following a git repository."""

from contextlib import suppress
from typing import Any, Final

from aiohttp import web

from cloudless.aio import work_pool
from cloudless.api.v1 import app_pb2, convert
from cloudless.console.account import admit, ask
from cloudless.console.exchange import Exchange, Form, answer, read_form
from cloudless.console.projects import app_source, diffs
from cloudless.console.projects.app_source import Revision
from cloudless.console.projects.manifests import fabric_of, shown
from cloudless.console.projects.pasted import USE_COMPOSE, Pasted, Reading, read
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax.labels import GIT_OF
from cloudless.errors import AlreadyExists, InvalidArgument, NotFound
from cloudless.git_follower import settings as app_git
from cloudless.resources.app import git

_FOLLOW_BYTES_MAX: Final = 256 * 2**10


class _Revisions(Form, frozen=True):
    namespace: str
    name: str
    revision: int = 0  # 0: the current one
    before: int = 0


class _Follow(Form, frozen=True):
    namespace: str
    name: str
    url: str
    branch: str = ""
    path: str = ""
    token: str = ""  # empty: the credentials stay
    variables: str | None = None  # None: they stay
    is_new: bool = False


async def _opened(exchange: Exchange, share: str, asked: _Revisions, number: int) -> tuple[Revision, Reading]:
    """Fetches a revision and opens its files. A Compose project is also parsed, to find the files that it mounts."""
    base = await app_source.fetch(exchange.api, asked.namespace, asked.name, number)
    if base.source.type != "compose":
        return base, Reading(app_source.opened(base, {}))
    unchanged = Pasted(name=asked.name, revision=base.record.number)
    with fabric_of(exchange.api, asked.namespace, []) as fabric:
        return base, await work_pool.run(share, read, unchanged, asked.namespace, fabric, base)


async def source(exchange: Exchange) -> web.Response:
    """Responds with the files of an app's revision, why they are read-only, and any warnings."""
    share = await admit(exchange.api, "GetAppContent")
    asked = await read_form(exchange.request, _Revisions)
    base, reading = await _opened(exchange, share, asked, asked.revision)

    def described() -> dict[str, Any]:
        """Returns the response: the files' texts in order, why they are read-only, and the warnings."""
        files = {name: diffs.text_of(data) for name, data in app_source.contents(reading.local).items()}
        first = {name: files[name] for name in base.flag("-f") if name in files}
        ordered = [{"name": name, "text": text} for name, text in (first | dict(sorted(files.items()))).items()]
        return {"files": ordered, "readOnly": _why_read_only(base, reading), "warnings": shown(reading.warnings)}

    return answer(await work_pool.run(share, described))


def _why_read_only(base: Revision, reading: Reading) -> str:
    """Returns why the console cannot edit the app's source, or "" if it can."""
    if base.app.spec.git.url:
        return "this app follows a repository, so push a commit to change its files"
    if base.source.type == "helm":
        return "this app comes from a Helm chart, so change it with `cloudlessctl app apply --chart`"
    if base.source.type != "compose":
        return ""
    if reading.problems:
        return f"the console cannot apply this project ({reading.problems[0].message}); to change it, {USE_COMPOSE}"
    for mine in reading.parsed.manifests:  # else an edit would also change what the user did not touch
        recorded = base.resources.get(("workload", mine.metadata.name))
        if recorded is not None and convert.from_proto(recorded.spec, WorkloadSpec).volumes != mine.spec.volumes:
            return f"the console lacks a file that workload/{mine.metadata.name} mounts; to change it, {USE_COMPOSE}"
    return ""


async def diff(exchange: Exchange) -> web.Response:
    """Responds with the differences in files and images between two revisions of an app."""
    share = await admit(exchange.api, "GetAppContent")
    asked = await read_form(exchange.request, _Revisions)

    async def files(number: int) -> dict[str, bytes]:
        """Returns a revision's file contents, plus a pseudo-file that lists its images."""
        base, reading = await _opened(exchange, share, asked, number)
        images = "".join(f"{name} {digest}\n" for name, digest in sorted(base.record.images.items()))
        return app_source.contents(reading.local) | {"(images)": images.encode()}

    before, after = await files(asked.before), await files(asked.revision)
    return answer({"diffs": await work_pool.run(share, diffs.differences, before, after)})


async def follow(exchange: Exchange) -> web.Response:
    """Makes an app follow a git repository, stores its credentials, and answers with the deploy key, if any."""
    api = exchange.api
    await admit(api, "PutApp")
    asked = await read_form(exchange.request, _Follow, _FOLLOW_BYTES_MAX)
    named = {"namespace": asked.namespace, "name": asked.name}
    item = app_pb2.App(metadata=named)
    with suppress(NotFound):
        item = (await ask(api, "GetApp", **named)).app
    if asked.is_new and item.revision:
        raise AlreadyExists(f"namespace {asked.namespace} already has an app {asked.name}", remedy="use another name")
    put = app_pb2.PutAppRequest(metadata=item.metadata, spec=item.spec, expected_revision=item.revision, dry_run=True)
    source = put.spec.git
    address = app_git.move(source, asked.url.strip())
    source.branch, source.path = asked.branch, asked.path
    source.tag = "" if asked.branch else source.tag
    if asked.token and not address.scheme.startswith("http"):
        raise InvalidArgument("a token is for an HTTP URL", remedy="leave it empty, to get a deploy key")
    credentials = {git.TOKEN: asked.token.strip().encode()} if asked.token else {}
    env = None if asked.variables is None else asked.variables.encode()
    written, public_key = app_git.secrets_for(asked.name, source, credentials, env)
    await api.call("PutApp", put)
    for secret in written:
        with suppress(NotFound):
            found = await ask(api, "GetSecret", namespace=asked.namespace, name=secret)
            if found.secret.metadata.labels.get(GIT_OF) != asked.name:
                raise AlreadyExists(f"secret {secret} exists, and is not this app's", remedy="rename it, or the app")
    for secret, data in written.items():
        await api.call("PutSecret", app_git.secret_request(item.metadata, secret, data))
    put.dry_run = False
    put.ClearField("expected_revision")  # the follower's reports change it
    await api.call("PutApp", put)
    if source == item.spec.git:
        await ask(api, "SyncApp", **named, take_over=True)
    return answer({"deployKey": public_key})
