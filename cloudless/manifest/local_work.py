"""Describes the work on the user's machine that a Compose or DAG file asks for, and that `apply` does."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum
from pathlib import Path
from typing import Final

from cloudless.core.quick import quick_frozen

PLACEHOLDERS: Final = (".gitkeep", ".keep", ".gitignore", ".DS_Store")  # what an empty directory has in a clone


@quick_frozen
class ImageBuild:
    """Describes a `build:` section. `image` is the name that the workloads use, and `at` is FILE:LINE for messages."""

    at: str
    service: str
    image: str
    context: str  # an absolute directory, or a URL that the builder fetches
    dockerfile: str = ""  # absolute, or relative to a URL's context; empty: the builder's default
    dockerfile_inline: str = ""
    args: Mapping[str, str] = field(default_factory=dict)  # may hold credentials
    options: tuple[str, ...] = ()  # further flags that docker, podman and buildah share, such as --target=web
    tags: tuple[str, ...] = ()
    may_pull: bool = False  # the service also names an image, which nodes can pull if there is no builder


@quick_frozen
class DagImage:
    """Describes the image of Airflow's DAG files. Its tag is a hash of `code`, `requirements`, `base` and the
    layout."""

    reference: str
    code: Mapping[str, Path]  # by name in the project
    requirements: tuple[str, ...]
    base: str  # an archive, or the name of an image
    is_complete: bool = False  # all DAG files of the directory were read
    directories: tuple[str, ...] = ()  # in the project, also empty ones
    links: Mapping[str, str] = field(default_factory=dict)  # from a path of the image to a name in the project
    environment: Mapping[str, str] = field(default_factory=dict)  # defaults, none of them confidential
    dag_files: tuple[str, ...] = ()  # all of the project's, also if only some are applied
    imported: str = ""  # what their import depended on, as an annotation
    workflows: tuple[str, ...] = ()
    pinned: tuple[str, str] | None = None  # its reference by digest and its architecture, if the nodes have it
    may_unpin: bool = False  # the requirements were pinned for another version of Airflow
    python: str = ""  # the version in `base`, such as 3.12; empty: unknown
    texts: Mapping[str, str] = field(default_factory=dict)  # of files that are made for the image, or replace one
    terms: str = ""  # on which the project was applied, as an annotation
    is_whole: bool = True  # False: it has only single DAG files and what they use, not their directory


class Holds(StrEnum):
    """Classifies the content of a local path's Volume. The values are those of its annotation COMPOSE_CONTENT."""

    DATA = "data"  # imported once; only with `VolumeUpload.is_followed` does it get later edits
    MERGED = "merged"  # data that gets new and edited files at each apply, and loses only those deleted in git
    SETTINGS = "settings"  # mirrored at each apply
    NOTHING = "undecided"  # the path had no files
    UNRECORDED = ""  # small, and only `copyFrom` follows it


@quick_frozen
class VolumeUpload:
    """Describes a local path, or else a Docker volume, that the CLI copies into a Volume."""

    at: str
    namespace: str
    volume: str
    directory: Path
    holds: Holds = Holds.DATA
    is_small: bool = False  # the manifests have its files too
    owner: tuple[int, int] | None = None  # of settings: the `user:` that must be able to write them
    docker_volume: str = ""
    unfetched: frozenset[Path] = frozenset()  # git's stand-ins, which must not replace the volume's files
    is_followed: bool = False  # of data: later edits reach the volume, because the user has not listed it as data

    @property
    def is_mirrored(self) -> bool:
        return self.holds in (Holds.SETTINGS, Holds.MERGED)

    @property
    def source(self) -> str:
        """Returns the source in the form that `volume import` takes."""
        return f"docker:{self.docker_volume}" if self.docker_volume else str(self.directory)
