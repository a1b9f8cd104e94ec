"""Answers a task that runs in another interpreter. Airflow's SDK there expects a socket to its supervisor."""

from __future__ import annotations

import os
import socket
import sys
import threading
from typing import Any

import msgspec
from airflow.sdk.execution_time import comms


def listen(supervisor: object) -> None:
    """Serves the supervisor's answers in a thread, over a socket that child interpreters inherit."""
    ours, theirs = socket.socketpair()
    theirs.set_inheritable(True)
    os.environ["__AIRFLOW_SUPERVISOR_FD"] = str(theirs.detach())
    threading.Thread(target=_serve, args=(ours, supervisor), daemon=True).start()


def _serve(link: socket.socket, supervisor: Any) -> None:
    """Answers the child's framed requests until the socket closes, passing stdout for its logs."""
    while header := link.recv(4, socket.MSG_WAITALL):
        data = link.recv(int.from_bytes(header, "big"), socket.MSG_WAITALL)
        frame = msgspec.msgpack.decode(data, type=comms._RequestFrame)
        if frame.body["type"] == "ResendLoggingFD":
            answer = comms._ResponseFrame(frame.id, comms.SentFDs(fds=[]).model_dump())
            socket.send_fds(link, [answer.as_bytes()], [sys.stdout.fileno()])
        else:
            link.sendall(_answer(frame, supervisor).as_bytes())


def _answer(frame: Any, supervisor: Any) -> Any:
    """Passes the request to the supervisor, and returns a response frame with its answer or error."""
    try:
        answer = supervisor.send(getattr(comms, frame.body["type"]).model_validate(frame.body))
    except Exception as error:  # the child raises it
        return comms._ResponseFrame(frame.id, error=comms.ErrorResponse(detail={"message": str(error)}).model_dump())
    return comms._ResponseFrame(frame.id, None if answer is None else answer.model_dump(by_alias=True))
