"""A replica that calls a service by name without pause, and logs each call as `KIND SECONDS ERROR`. It imports nothing
of Cloudless, so that it runs in an image."""

from __future__ import annotations

import encodings.idna  # noqa: F401 (imported lazily, and the image has only what is imported)
import http.client
import os
import sys
import threading
import time


def call(kind: str, host: str) -> None:
    """`fresh` resolves the name and connects for each request; `kept` stays on one connection."""
    connection = http.client.HTTPConnection(host, timeout=120)
    while True:
        began, error = time.monotonic(), ""
        try:
            connection.request("GET", "/", headers={"Connection": "close"} if kind == "fresh" else {})
            connection.getresponse().read()
        except (OSError, http.client.HTTPException) as failure:
            error = repr(failure)
        if error or kind == "fresh":
            connection.close()
        os.write(1, f"{kind} {time.monotonic() - began:.3f} {error}\n".encode())
        time.sleep(0.05)


if __name__ == "__main__":
    threading.Thread(target=call, args=("kept", sys.argv[1]), daemon=True).start()
    call("fresh", sys.argv[1])
