"""Triggers of waits.py. A triggerer cannot import those of a file that defines workflows."""

import asyncio
import time

from airflow.triggers.base import BaseTrigger, TriggerEvent


class Polling(BaseTrigger):
    def __init__(self, until):
        super().__init__()
        self.until = until

    def serialize(self):
        return f"waiting_triggers.{type(self).__name__}", {"until": self.until}

    async def run(self):
        while True:
            await asyncio.sleep(11)
            if time.time() > self.until:
                yield TriggerEvent("polled")


class Counting(Polling):
    async def run(self):
        for _ in range(3):
            await asyncio.sleep(11)
        yield TriggerEvent("counted")
