"""Runs commands in a stand-in guest for a client on its host, as sshd does for Lima and init does for WSL.

    python guest_shell.py ADDRESS PORT SECRET

A client sends a line of JSON and then the command's input. It gets frames of output, and at last the exit status.
This file needs only the standard library, so that it also runs on Windows's Python.
"""

from __future__ import annotations

import json
import os
import socket
import socketserver
import struct
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO, Any

_HEAD = struct.Struct("!BI")  # the descriptor and a length, or 0 and the exit status
_PATH = "/stubs:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Server(socketserver.ThreadingTCPServer):
    """`prefix` is the command that enters the guest."""

    daemon_threads = True

    def __init__(self, address: tuple[str, int], secret: str, prefix: Sequence[str] = ()) -> None:
        super().__init__(address, _Session)
        self.secret, self.prefix = secret, prefix


class _Session(socketserver.StreamRequestHandler):
    server: Server
    disable_nagle_algorithm = True

    def handle(self) -> None:
        asked = json.loads(self.rfile.readline() or "{}")
        if asked.get("secret") != self.server.secret:
            return
        pipe, self._sending = subprocess.PIPE, threading.Lock()
        command = [*self.server.prefix, "/usr/bin/env", "-i", f"PATH={_PATH}", "HOME=/root", *asked["words"]]
        with subprocess.Popen(command, bufsize=0, stdin=pipe, stdout=pipe, stderr=pipe, cwd="/") as process:
            threading.Thread(target=self._feed, args=[process.stdin], daemon=True).start()
            errors = threading.Thread(target=self._pass_on, args=[2, process.stderr])
            errors.start()
            self._pass_on(1, process.stdout)
            errors.join()
        with suppress(OSError):
            self.wfile.write(_HEAD.pack(0, process.returncode % 256))
            self.connection.shutdown(socket.SHUT_RDWR)

    def _feed(self, stdin: IO[bytes]) -> None:
        with suppress(OSError, ValueError), stdin:
            while data := self.rfile.read1(65536):
                stdin.write(data)

    def _pass_on(self, descriptor: int, output: Any) -> None:
        while data := output.read(65536):
            with self._sending, suppress(OSError):
                self.wfile.write(_HEAD.pack(descriptor, len(data)) + data)


def call(guest: Mapping[str, Any], words: Sequence[str], *, attached: bool = False) -> tuple[int, str]:
    """Returns a command's exit status and output. An attached command has this process's streams instead."""
    output = b""
    with socket.create_connection((guest["address"], guest["port"])) as link, link.makefile("rb") as frames:
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        link.sendall(json.dumps({"secret": guest["secret"], "words": list(words)}).encode() + b"\n")
        if attached:
            threading.Thread(target=_send_input, args=[link], daemon=True).start()
        else:
            link.shutdown(socket.SHUT_WR)
        while len(head := frames.read(_HEAD.size)) == _HEAD.size:
            descriptor, number = _HEAD.unpack(head)
            if descriptor == 0:
                return number, output.decode()
            if attached:
                os.write(descriptor, frames.read(number))
            else:
                output += frames.read(number)
    return 255, output.decode()


def _send_input(link: socket.socket) -> None:
    with suppress(OSError):
        while data := os.read(0, 65536):
            link.sendall(data)
        link.shutdown(socket.SHUT_WR)


if __name__ == "__main__":
    Server((sys.argv[1], int(sys.argv[2])), sys.argv[3]).serve_forever()
