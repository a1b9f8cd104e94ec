"""The absences and address changes of one year. Times are steps, and the year begins on a Monday."""

from __future__ import annotations

import random
from typing import Final

STEP_MS: Final = 4 * 3_600_000
DAY: Final = 6
STEPS: Final = 366 * DAY


class Calendar:
    def __init__(self, rng: random.Random) -> None:
        def absence(days: int) -> range:
            begin = rng.randrange(3 * DAY, STEPS - (days + 3) * DAY)
            return range(begin, begin + days * DAY)

        self.outage = absence(7)
        holidays = [absence(days) for days in (14, 21)]
        reboot = rng.randrange(self.outage.start + 2 * DAY, self.outage.stop - 2)
        self.stolen = absence(10)  # the admin removes the device when this begins, and the thief starts it afterwards
        self.moves = frozenset({self.outage.stop, *(rng.randrange(1, STEPS) for _ in range(5))})
        self._absences = {
            "coordinator": [self.outage, absence(1)],
            "server": [range(reboot, reboot + 1)],
            "vps": [],
            "pi": [absence(90)],
            "laptop": holidays,
            "stolen": [self.stolen],
            "user": [*holidays, absence(42)],
        }

    def is_on(self, name: str, step: int) -> bool:
        weekend = step % (7 * DAY) >= 4 * DAY + 4  # from Friday afternoon
        if weekend and name in ("laptop", "user"):
            return False
        return not any(step in absence for absence in self._absences[name])
