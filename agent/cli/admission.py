"""Checks for the installer that a device can join as a new node, before it discards its current identity.

    python -m cloudless.agent.cli.admission --config FILE <TOKEN

Exits with status 3 and prints the cause if it cannot.
"""

import asyncio
import os
import sys

from cloudless.agent.cli.membership import EXIT_REFUSED
from cloudless.agent.identity.enrollment import node_name
from cloudless.config import AgentConfig, load
from cloudless.errors import CloudlessError
from cloudless.identity.enrollment import check_admission

if __name__ == "__main__":
    try:
        config = load(AgentConfig, "admission", sys.argv[1:], os.environ)
        asyncio.run(check_admission(sys.stdin.read().strip(), node_name(config)))
    except CloudlessError as error:
        sys.stderr.write(f"{error}\n")
        sys.exit(EXIT_REFUSED)
