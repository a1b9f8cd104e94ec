"""The repository that an app follows. Each class has the fields of its message in app_git.proto."""

from __future__ import annotations

from cloudless.core.quick import quick_frozen


@quick_frozen
class AppGitSource:
    pass


@quick_frozen
class AppGitState:
    pass


@quick_frozen
class AppCommit:
    id: str = ""
    subject: str = ""
    author: str = ""
