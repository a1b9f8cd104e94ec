"""Writes the base image with more layers as an archive, which both OCI tools and `docker load` read."""

import hashlib
import io
import json
import tarfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Any, Final

from cloudless.ctl.commands.workflow.building.base import BaseImage
from cloudless.ctl.commands.workflow.building.layer import CODE, PACKAGES

_OCI: Final = "application/vnd.oci.image"
_COMPRESSIONS: Final = {b"\x1f\x8b": "+gzip", b"\x28\xb5": "+zstd"}
_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_EPOCH: Final = "1970-01-01T00:00:00Z"


def write_archive(path: Path, base: BaseImage, added: Sequence[Path], reference: str) -> str:
    """Writes the base image with the `added` layers to `path`, and returns the digest of its manifest."""
    with tarfile.open(path, "w", format=tarfile.PAX_FORMAT) as archive, ExitStack() as files:
        own = [files.enter_context(layer.open("rb")) for layer in added]
        written: set[str] = set()

        def blob(file: IO[bytes], media_type: str) -> dict[str, Any]:
            """Adds the file to the archive as a blob, unless it is there, and returns its OCI descriptor."""
            compression = _COMPRESSIONS.get(file.read(2), "")
            file.seek(0)
            digest = hashlib.file_digest(file, "sha256").hexdigest()  # type: ignore[call-overload]
            size = file.seek(0, io.SEEK_END)
            if digest not in written:
                written.add(digest)
                _add(archive, f"blobs/sha256/{digest}", file, size)
            return {"mediaType": f"{_OCI}.{media_type}{compression}", "digest": f"sha256:{digest}", "size": size}

        layers = [blob(file, "layer.v1.tar") for file in (*map(base.open, base.layers), *own)]
        config = blob(_json(_config(base.config, [layer["digest"] for layer in layers[-len(own) :]])), "config.v1+json")
        document = {"schemaVersion": 2, "mediaType": f"{_OCI}.manifest.v1+json", "config": config, "layers": layers}
        manifest = blob(_json(document), "manifest.v1+json")
        manifest["platform"] = {
            key: base.config[key] for key in ("architecture", "os", "variant") if key in base.config
        }
        manifest["annotations"] = {
            "io.containerd.image.name": reference,
            "org.opencontainers.image.ref.name": reference,
        }
        config_name, *layer_names = (f"blobs/{entry['digest'].replace(':', '/')}" for entry in (config, *layers))
        for name, value in {
            "oci-layout": {"imageLayoutVersion": "1.0.0"},
            "index.json": {"schemaVersion": 2, "mediaType": f"{_OCI}.index.v1+json", "manifests": [manifest]},
            "manifest.json": [{"Config": config_name, "RepoTags": [reference], "Layers": layer_names}],
        }.items():
            data = _json(value)
            _add(archive, name, data, len(data.getvalue()))
    return str(manifest["digest"])


def _config(base: dict[str, Any], digests: Sequence[str]) -> dict[str, Any]:
    """Returns the base image's config with the new layers, and the paths and working directory for the code."""
    settings = base.get("config") or {}
    env = {name: value for name, _, value in (text.partition("=") for text in settings.get("Env") or ())}
    env["PATH"] = f"{PACKAGES}/bin:{env.get('PATH', _PATH)}"
    env["PYTHONPATH"] = ":".join(filter(None, (CODE, PACKAGES, env.get("PYTHONPATH"))))
    env.setdefault("PYTHONUNBUFFERED", "1")  # so that a step's log is live
    config = base | {
        "config": settings | {"Env": [f"{name}={value}" for name, value in env.items()], "WorkingDir": CODE},
        "rootfs": {"type": "layers", "diff_ids": [*base["rootfs"]["diff_ids"], *digests]},
    }
    if isinstance(base.get("history"), list):  # it has one entry for each layer, or is absent
        config["history"] = base["history"] + [{"created": _EPOCH, "created_by": "cloudlessctl workflow build"}] * len(
            digests
        )
    return config


def _json(value: Any) -> io.BytesIO:
    """Returns the value as compact JSON with sorted keys, in an in-memory file."""
    return io.BytesIO(json.dumps(value, sort_keys=True, separators=(",", ":")).encode())


def _add(archive: tarfile.TarFile, name: str, file: IO[bytes], size: int) -> None:
    """Adds the file, from its start, to the archive as a member of this name and size."""
    entry = tarfile.TarInfo(name)
    entry.size = size
    file.seek(0)
    archive.addfile(entry, file)
