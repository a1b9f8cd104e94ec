"""Serves the channels that import into a volume, mirror a directory into one, or read a path of the node for that."""

import asyncio
import errno
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.channels import cp
from cloudless.agent.channels.frames import Stream, Window, send, until_disconnected
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.volumes import differences, imports, mirror
from cloudless.api.v1 import session_pb2 as pb
from cloudless.archive.tarstream import BadArchive
from cloudless.errors import FailedPrecondition, InvalidArgument, ResourceExhausted

_POSITION_MAX: Final = 256
_FRAME_BYTES: Final = 256 * 1024


@dataclass(frozen=True)
class VolumeCopies:
    """Serves copies to and from volumes. `exclusively` is the supervisor's `Volumes.exclusively`."""

    open_volume: cp.OpenVolume
    exclusively: Callable[..., AbstractAsyncContextManager[bool]]
    host_access: HostAccess
    is_external: Callable[[str], bool] = lambda uid: False

    async def serve(self, asked: pb.CopyOpen, stream: Stream) -> None:
        """Runs the requested copy, import step or mirror step, and sends its report. Raises CloudlessError, and the
        channel's errors."""
        if asked.of_node:
            cp.check_path(asked.path)
            real = await asyncio.to_thread(self.host_access.path, asked.path, writes=False)
            await cp.send_report(stream, await cp.run_as_root(Path(real), _EXACT_DOWNLOAD, stream, of_node=True))
        elif not (asked.HasField("import_step") or asked.HasField("mirror")):
            await cp.copy_volume(self.open_volume, asked, stream)
        elif self.is_external(asked.volume_uid):
            raise FailedPrecondition(
                f"volume {asked.volume} is a directory or share, whose files Cloudless never replaces",
                reason="VolumeExternal",
                remedy=f"add files with `cloudlessctl cp SOURCE volume/{asked.volume}:/`",
            )
        else:
            holds = asked.upload and asked.HasField("import_step")
            async with self.open_volume(asked) as data, self.exclusively(asked.volume_uid, holds=holds) as in_use:
                try:
                    if asked.HasField("mirror"):
                        report = await _mirror(data, asked, stream)
                    else:
                        report = await _import(data, asked, stream, in_use=in_use)
                except BadArchive as error:
                    raise InvalidArgument(str(error), reason="BadPath") from None
                except OSError as error:
                    what = f"cannot write to volume {asked.volume}: {error.strerror}"
                    if error.errno in (errno.ENOSPC, errno.EDQUOT):
                        raise ResourceExhausted(what, reason="DiskFull") from None
                    raise FailedPrecondition(what, reason="CannotWrite") from None
            await cp.send_report(stream, report)


_EXACT_DOWNLOAD: Final = pb.CopyOpen(path="/", contents=True, keep_owners=True)
_EXACT_UPLOAD: Final = pb.CopyOpen(path="/", contents=True, keep_owners=True, upload=True)


async def _import(data: Path, asked: pb.CopyOpen, stream: Stream, *, in_use: bool) -> pb.CopyReport:
    """Runs one step of an import into a volume, and returns a report with the import's state."""
    step, report = asked.import_step, pb.CopyReport()
    if max(len(step.previous), len(step.position)) > _POSITION_MAX:
        raise InvalidArgument(f"a position has at most {_POSITION_MAX} characters", reason="BadPosition")
    match step.action if asked.upload else None:
        case None:
            pass
        case pb.IMPORT_ACTION_BEGIN:
            await asyncio.to_thread(imports.begin, data, may_replace=step.replace, in_use=in_use)
        case pb.IMPORT_ACTION_ADD:
            staging = await asyncio.to_thread(
                imports.open_segment, data, previous=step.previous, position=step.position
            )
            report = await cp.run_as_root(staging, _EXACT_UPLOAD, stream, in_place=True, continues=step.continues)
            if not report.left_out_count:
                await asyncio.to_thread(imports.close_segment, data)
        case pb.IMPORT_ACTION_FINISH:
            await asyncio.to_thread(imports.finish, data, position=step.position, may_replace=step.replace)
        case pb.IMPORT_ACTION_CANCEL:
            await asyncio.to_thread(imports.cancel, data)
        case _:
            raise InvalidArgument("this agent does not know that step of an import", reason="UnknownAction")

    def state() -> pb.ImportState:
        """Returns whether an import is in progress, its position, and whether the volume has files."""
        position = imports.progress(data).position
        return pb.ImportState(
            importing=imports.is_importing(data), position=position, has_files=not imports.is_empty(data)
        )

    report.import_state.CopyFrom(await asyncio.to_thread(state))
    return report


async def _mirror(data: Path, asked: pb.CopyOpen, stream: Stream) -> pb.CopyReport:
    """Sends the volume's listing, or receives files and applies them or the requested mirror action."""
    if not asked.upload:
        window = Window()
        await until_disconnected(_send(await asyncio.to_thread(mirror.listing, data), stream, window), stream, window)
        return pb.CopyReport()
    cp.check_paths(asked.mirror.digests)
    report = await cp.run_as_root(await asyncio.to_thread(mirror.stage, data), _EXACT_UPLOAD, stream)
    if asked.mirror.action:
        report.compared.CopyFrom(await asyncio.to_thread(_act, data, asked.mirror))
    elif not report.left_out_count:
        changed, kept = await asyncio.to_thread(mirror.apply, data, dict(asked.mirror.digests))
        report.compared.CopyFrom(pb.ComparedFiles(replaced=changed, kept=kept))
    return report


def _act(data: Path, step: pb.MirrorStep) -> pb.ComparedFiles:
    """Runs a mirror action: records the differences or the source's files, or resolves the differences."""
    cp.check_paths(step.kept)
    cp.check_paths(step.left)
    match step.action:
        case pb.MIRROR_ACTION_RECORD:
            return pb.ComparedFiles(newly_left=differences.record(data, kept=set(step.kept), left=list(step.left)))
        case pb.MIRROR_ACTION_USE_SOURCE:
            return pb.ComparedFiles(kept=differences.use_source(data, list(step.kept)))
        case pb.MIRROR_ACTION_ADOPT:
            mirror.adopt(data, dict(step.digests))
            return pb.ComparedFiles()
        case pb.MIRROR_ACTION_USE_VOLUME:
            differences.use_volume(data, set(step.kept))
            return pb.ComparedFiles()
    raise InvalidArgument("this agent does not know that step of a mirror", reason="UnknownAction")


async def _send(data: bytes, stream: Stream, window: Window) -> None:
    """Sends `ready`, the data in flow-controlled frames, and `data_end`."""
    await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
    for start in range(0, len(data), _FRAME_BYTES):
        await window.take(len(frame := data[start : start + _FRAME_BYTES]))
        await send(stream, pb.ChannelRequest(data=frame))
    await send(stream, pb.ChannelRequest(data_end=True))
