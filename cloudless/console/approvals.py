"""Serves the page of an approval's answer link. Its requests have no session: the link's code is their credential."""

from aiohttp import web

from cloudless.console.account import ask
from cloudless.console.exchange import Form, answer, read_form
from cloudless.console.host import Host
from cloudless.transcoding.messages import to_json


class Link(Form, frozen=True):
    code: str


class Decision(Link, frozen=True):
    approved: bool
    comment: str = ""


async def inspect(host: Host, request: web.BaseRequest) -> web.Response:
    """Answers with the approval that the link's code belongs to, without deciding it."""
    form = await read_form(request, Link)
    return answer(to_json(await ask(host.anonymous(request), "InspectApprovalLink", code=form.code)))


async def decide(host: Host, request: web.BaseRequest) -> web.Response:
    """Approves or rejects the approval that the link's code belongs to, and answers with `{}`."""
    form = await read_form(request, Decision)
    api = host.anonymous(request)
    await ask(api, "DecideByApprovalLink", code=form.code, approved=form.approved, comment=form.comment)
    return answer({})
