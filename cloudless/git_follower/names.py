"""Defines the names by which coordinators and agents know the follower and its build jobs."""

from typing import Final

from cloudless.core.translated.compose_names import dns_label

NAME: Final = "cloudless-git"  # of the follower's workload, and of its service account, which is no resource
# There is no such registry (RFC 6761). Each agent assembles this image from its own installation.
IMAGE: Final = "builtin.cloudless.invalid/git:v1"
FEATURE: Final = "containerd.git-follower"
WORK: Final = "/work"  # a directory that a build can read and write
PRIVATE: Final = "/private"  # one that it cannot
SCRIPT: Final = "build.sh"  # in WORK


def build_name(app: str) -> str:
    """Returns the name of the app's build job."""
    return dns_label(f"cloudless-build-{app}")


def may_have_token(service_account: str, image: str) -> bool:
    """Returns whether a container may get its account's token. One that runs a repository's Dockerfile may not."""
    return service_account != NAME or image == IMAGE
