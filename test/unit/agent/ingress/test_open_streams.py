"""The streams of an ended session are closed, in every process of the proxy, and no others."""

from __future__ import annotations

import itertools

from cloudless.agent.ingress.auth.sessions import FRESH_MS, Sessions, Visit
from cloudless.agent.ingress.auth.streams import OpenStreams
from cloudless.api.v1.site_pb2 import CheckSiteSessionResponse
from cloudless.errors import Unavailable


async def test_only_a_refusal_closes_a_stream():
    answers = {
        "ended": CheckSiteSessionResponse(),
        "dropped": CheckSiteSessionResponse(user="bob"),
        "valid": CheckSiteSessionResponse(user="ann", admitted=True),
    }
    closed = []

    async def call(_method, request):
        if request.session not in answers:
            raise Unavailable("no coordinator")
        return answers[request.session]

    def process(*ports):
        async def ask(command):
            if command != "show sess":
                closed.append(command)
            return "".join(f"0x{port}: proto=tcpv4 src=192.0.2.1:{port} fe=https\n" for port in ports)

        return ask

    sessions = Sessions(call, itertools.count(step=FRESH_MS).__next__)
    streams = OpenStreams(sessions, lambda: [process(1, 3, 11), process(2, 4)])
    for port, session in enumerate((*answers, "unanswered"), 1):
        streams.add(f"192.0.2.1:{port}", Visit("https://wiki.test", "default/wiki", session))
    await streams.step(sweep=False)
    assert closed == ["shutdown session 0x1", "shutdown session 0x2"]
