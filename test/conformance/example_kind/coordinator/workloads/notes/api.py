"""NoteService."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import note_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.rpc import listing, watching
from cloudless.coordinator.rpc.access import (
    in_metadata,
    in_namespace,
    in_options,
    namespace_or_default,
    operate,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.workloads.notes.state import TABLE, DeleteNote, PutNote
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.note.model import Note, NoteSpec, validate_note

_NOTES: Final = Collection.of(TABLE)


class Notes:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutNote(self, request: Any, context: Any) -> Any:
        metadata, spec = (
            defaults.metadata_of(from_proto(request.metadata, Metadata)),
            from_proto(request.spec, NoteSpec),
        )
        refuse_violations(validate_note(metadata, spec))
        put = PutNote(metadata, spec, request.expected_revision if request.HasField("expected_revision") else None)
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        note = state.table(Note).get((metadata.namespace, metadata.name)) or Note(metadata, spec, result.revision)
        return note_pb2.PutNoteResponse(note=_to_proto(note), changed=result.changed)

    async def GetNote(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        note = self._backend.state.table(Note).get(key)
        if note is None:
            raise NotFound(f"note {name!r} was not found in namespace {namespace}", reason="NoteNotFound")
        return note_pb2.GetNoteResponse(note=_to_proto(note))

    async def ListNotes(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _NOTES,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=_to_proto,
        )
        return note_pb2.ListNotesResponse(
            notes=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchNotes(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _NOTES, query, from_revision=request.from_revision):
            response = note_pb2.WatchNotesResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.note.CopyFrom(_to_proto(event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteNote(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the note exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteNote(*_key(request)))
        return note_pb2.DeleteNoteResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


def _to_proto(note: Note) -> Any:
    return to_proto(note, note_pb2.Note)


SERVICERS: Final = (
    Servicer(
        note_pb2.DESCRIPTOR.services_by_name["NoteService"],
        Notes,
        (
            Method("PutNote", operate(in_metadata), WRITE, "PUT /v1/notes/{name}"),
            Method("GetNote", view(in_namespace), READ, "GET /v1/notes/{name}"),
            Method("ListNotes", view_visible(in_options), READ, "GET /v1/notes"),
            Method("WatchNotes", view_visible(in_options), READ, "GET /v1/notes:watch"),
            Method("DeleteNote", operate(in_namespace), WRITE, "DELETE /v1/notes/{name}"),
        ),
    ),
)
