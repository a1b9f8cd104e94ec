"""Generates the shell script that builds a commit's images with buildah, and hashes each image's inputs."""

import hashlib
import os
import shlex
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePath
from typing import Final

from cloudless.errors import FailedPrecondition
from cloudless.manifest.local_work import ImageBuild

LOG: Final = "build.log"
DONE: Final = "done"
# vfs and chroot work without devices and without a container runtime.
_START: Final = """\
set -u
own=$PWD/builder
mkdir -p "$own/tmp"
export TMPDIR="$own/tmp" BUILDAH_ISOLATION=chroot CONTAINERS_REGISTRIES_CONF="$own/registries.conf"
echo 'unqualified-search-registries = ["docker.io"]' >"$own/registries.conf"
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >"$own/policy.json"
printf '[storage]\\ndriver = "vfs"\\ngraphroot = "%s"\\nrunroot = "%s"\\n' "$own/root" "$own/run" >"$own/storage.conf"
export CONTAINERS_STORAGE_CONF="$own/storage.conf"
policy=--signature-policy=$own/policy.json
"""
_END: Final = 'rm -rf "$own" commit\nexit 0\n'  # the finished job stays for its log


def input_hash(build: ImageBuild, root: Path, builder_image: str) -> str:
    """Returns a hash of the files and settings that a build reads. Raises FailedPrecondition."""
    from cloudless.git_follower.checkout import Checkout  # cloudlessctl uses `script`, also without dulwich

    if not build.context.startswith("/") or any(option.startswith("--ssh") for option in build.options):
        what = "only a directory of the repository can be built, and without `ssh`"
        raise FailedPrecondition(f"{build.at}: {what}", remedy="push the image to a registry, and name it in `image:`")
    named = (
        option.partition("src=")[2] or option.split("=", 2)[-1] for option in build.options if _names_a_path(option)
    )
    paths = [Path(name) for name in (build.context, build.dockerfile, *named) if name.startswith("/")]
    settings = (builder_image, build.dockerfile_inline, sorted(build.args.items()), build.options)
    digest = hashlib.sha256(repr(settings).encode())
    for path in paths:
        if not Checkout(root, root=root).contains(path) or not path.exists():
            raise FailedPrecondition(f"{build.at}: the repository has no {os.path.relpath(path, root)}")
        for item in _entries(path.resolve()):
            data = os.fsencode(os.readlink(item)) if item.is_symlink() else item.read_bytes() if item.is_file() else b""
            digest.update(repr((str(item.relative_to(root)), item.lstat().st_mode, len(data))).encode() + data)
    return digest.hexdigest()[:32]


def _names_a_path(option: str) -> bool:
    return option.startswith(("--secret=", "--build-context="))


def _entries(path: Path) -> Iterator[Path]:
    """Yields the path and everything below it in a stable order, without following links."""
    waiting = [path]
    while waiting:
        yield (entry := waiting.pop())
        waiting += sorted(entry.iterdir()) if entry.is_dir() and not entry.is_symlink() else ()


def script(builds: Mapping[str, ImageBuild], work: PurePath) -> str:
    """Returns a script that writes HASH.tar for each build, their output to LOG, and at last DONE. It succeeds even if
    a build fails, so that the next container can report that."""
    steps = []
    for key, build in builds.items():
        options = [f"--file={build.dockerfile}"] if build.dockerfile else []
        if build.dockerfile_inline:
            steps.append(f"printf %s {shlex.quote(build.dockerfile_inline)} >{key}.Dockerfile")
            options = [f"--file={work}/{key}.Dockerfile"]
        options += [*(f"--build-arg={name}={value}" for name, value in build.args.items()), *build.options]
        steps += [
            f"echo {shlex.quote(f'building {build.service}')}",
            # The OCI format drops HEALTHCHECK.
            f'buildah build "$policy" --format=docker --tag=localhost/{key} {shlex.join([*options, build.context])}',
            f'buildah push "$policy" --quiet localhost/{key} docker-archive:{key}.tar',
        ]
    body = " &&\n".join([*steps, f": >{DONE}"])
    return f"cd {shlex.quote(str(work))}\n{_START}{{\n{body}\n}} 2>&1 </dev/null | tee {LOG}\n{_END}"
