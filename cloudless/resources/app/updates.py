"""The updates of an app. Each class has the fields of its message in app_update.proto."""

from __future__ import annotations

from cloudless.core.quick import quick_frozen


@quick_frozen
class AppUpdatePolicy:
    pass


@quick_frozen
class AppUpdateState:
    pass
