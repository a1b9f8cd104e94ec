"""Generates the API reference from the .proto files: the HTTP gateway's OpenAPI document and docs/api.md.

python -m grpc_tools.protoc -Iproto --include_imports --include_source_info --descriptor_set_out=api.pb ...
python -m cloudless.testing.generators.api_reference api.pb openapi.json api.md
"""

import json
import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor import Descriptor, FieldDescriptor, MethodDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorSet

from cloudless import __version__
from cloudless.coordinator.rpc.access import API, Rule, Scope
from cloudless.coordinator.rpc.gateway.routes import ROUTES
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.transcoding.inline_json import is_inline, name_of
from cloudless.transcoding.messages import found
from cloudless.transcoding.routes import Route

if TYPE_CHECKING:
    from google.protobuf import descriptor_pb2

_ABOUT: Final = """\
The Cloudless API over HTTP and JSON. Each coordinator serves it at `listen.http`.
A call needs a client certificate or a bearer token.
Bodies use the protobuf JSON mapping: 64-bit integers are strings and bytes are base64. An `Idempotency-Key` header
makes a write safe to retry."""
_INTEGERS: Final[Mapping[int, Mapping[str, Any]]] = {
    FieldDescriptor.CPPTYPE_INT32: {"type": "integer", "format": "int32"},
    FieldDescriptor.CPPTYPE_UINT32: {"type": "integer", "format": "int64", "minimum": 0},
    FieldDescriptor.CPPTYPE_INT64: {"type": "string", "format": "int64"},
    FieldDescriptor.CPPTYPE_UINT64: {"type": "string", "format": "uint64"},
}
_ERROR: Final = {
    "type": "object",
    "description": "The body of an error response.",
    "properties": {
        "error": {
            "type": "object",
            "required": ["code", "message"],
            "properties": {
                "code": {"type": "string", "description": "The error class: not_found, conflict, ..."},
                "reason": {"type": "string", "description": "The specific cause, such as WorkloadNotFound."},
                "message": {"type": "string"},
                "remedy": {"type": "string", "description": "The suggested next step."},
                "requestId": {"type": "string", "description": "The request's id in the coordinator's log."},
            },
        }
    },
}


class Api:
    """Holds every message and call of a descriptor set, with its comments."""

    def __init__(self, files: FileDescriptorSet) -> None:
        """Loads the files into a descriptor pool, and indexes their comments by full name."""
        self._pool = descriptor_pool.DescriptorPool()
        self.comments: dict[str, str] = {}  # by full name
        for file in files.file:
            self._pool.Add(file)
            self._read_comments(file)

    def method(self, route_method: str) -> MethodDescriptor:
        """Returns the descriptor of a gRPC method path, `/package.Service/Method`."""
        service, _, name = route_method.lstrip("/").partition("/")
        method: MethodDescriptor = self._pool.FindServiceByName(service).methods_by_name[name]
        return method

    def _read_comments(self, file: descriptor_pb2.FileDescriptorProto) -> None:
        """Stores the comments of the file's messages, fields, services and methods by full name."""
        names: dict[tuple[int, ...], str] = {}

        def walk(message: Any, path: tuple[int, ...], scope: str) -> None:
            """Records the full names of a message, its fields and nested messages by descriptor path."""
            full = names[path] = f"{scope}.{message.name}"
            for number, field in enumerate(message.field):
                names[*path, 2, number] = f"{full}.{field.name}"
            for number, inner in enumerate(message.nested_type):
                walk(inner, (*path, 3, number), full)

        for number, message in enumerate(file.message_type):
            walk(message, (4, number), file.package)
        for number, service in enumerate(file.service):
            names[6, number] = f"{file.package}.{service.name}"
            for at, method in enumerate(service.method):
                names[6, number, 2, at] = f"{file.package}.{service.name}.{method.name}"
        for location in file.source_code_info.location:
            if name := names.get(tuple(location.path)):
                text = " ".join((location.leading_comments + location.trailing_comments).split())
                if text:
                    self.comments[name] = text


def openapi(api: Api) -> dict[str, object]:
    """Returns an OpenAPI 3.1 document of every route."""
    schemas: dict[str, Any] = {"Error": _ERROR}
    paths: dict[str, Any] = {}
    for route in ROUTES:
        paths.setdefault(route.path, {})[route.verb.lower()] = _operation(api, route, schemas)
    return {
        "openapi": "3.1.0",
        "info": {"title": "Cloudless", "version": __version__, "description": _ABOUT},
        "servers": [{"url": "https://localhost:8441"}],
        "security": [{"certificate": []}],
        "paths": dict(sorted(paths.items())),
        "components": {
            "securitySchemes": {
                "certificate": {"type": "mutualTLS", "description": "A user certificate of the fabric."}
            },
            "schemas": dict(sorted(schemas.items())),
        },
    }


def _operation(api: Api, route: Route, schemas: dict[str, Any]) -> dict[str, Any]:
    """Returns the route's OpenAPI operation, and adds the messages that it refers to to `schemas`."""
    method = api.method(route.method)
    request, answer = method.input_type, method.output_type
    stream = method.server_streaming
    operation: dict[str, Any] = {"operationId": method.name, "tags": [method.containing_service.name]}
    if comment := api.comments.get(method.full_name):
        operation["description"] = comment
    if route.alias:
        operation["operationId"] += "_" + "_".join(re.findall(r"\w+", f"{route.verb.lower()} {route.path[3:]}"))
        fixed = "".join(f", with {name} set to {text}" for name, text in route.fixed)
        operation["description"] = f"As {method.name}{fixed}."
    parameters = [_parameter(api, request, name, "path") for name in route.variables]
    if route.verb in ("GET", "DELETE"):
        taken = {_fields(request, name) for name in route.variables}
        parameters += [
            _parameter(api, request, name, "query")
            for name in _parameters(request)
            if _fields(request, name) not in taken
        ]
    else:
        operation["requestBody"] = {"content": {"application/json": {"schema": _reference(api, request, schemas)}}}
    for parameter in parameters:
        if parameter["name"] in route.defaults:
            parameter["schema"]["default"] = route.defaults[parameter["name"]]
    if parameters:
        operation["parameters"] = parameters
    kind = route.plain.partition(";")[0] or ("application/x-ndjson" if stream else "application/json")
    schema = {"type": "string"} if route.plain else _reference(api, answer, schemas)
    description = "A stream of JSON objects, one per line." if stream and not route.plain else "Success."
    refused = {"application/json": {"schema": {"$ref": "#/components/schemas/Error"}}}
    operation["responses"] = {
        str(route.status): {"description": description, "content": {kind: {"schema": schema}}},
        "default": {"description": "Error.", "content": refused},
    }
    return operation


def _fields(request: Descriptor, name: str) -> tuple[FieldDescriptor, ...]:
    """Returns the path of fields that a URL parameter sets."""
    return tuple(found(message_factory.GetMessageClass(request)(), name))


def _parameters(request: Descriptor) -> Iterator[str]:
    """Yields the short names of the fields that can be URL parameters."""
    for field in request.fields:
        if field.message_type is None:
            yield field.camelcase_name
        elif field.name == "options":
            yield from (inner.camelcase_name for inner in field.message_type.fields)


def _parameter(api: Api, request: Descriptor, name: str, place: str) -> dict[str, Any]:
    field = _fields(request, name)[-1]
    parameter: dict[str, Any] = {"name": name, "in": place, "schema": _schema(api, field, {})}
    if place == "path":
        parameter["required"] = True
    if comment := parameter["schema"].pop("description", ""):
        parameter["description"] = comment
    return parameter


def _reference(api: Api, message: Descriptor, schemas: dict[str, object]) -> dict[str, str]:
    """Returns a `$ref` to a message's schema, which it adds to `schemas` if needed."""
    if message.name not in schemas:
        schema: dict[str, Any] = {"type": "object"}
        schemas[message.name] = schema  # register first: messages may be recursive
        if comment := api.comments.get(message.full_name):
            schema["description"] = comment
        if message.fields:
            schema["properties"] = {name_of(field): _schema(api, field, schemas) for field in message.fields}
    return {"$ref": f"#/components/schemas/{message.name}"}


def _schema(api: Api, field: FieldDescriptor, schemas: dict[str, object]) -> dict[str, object]:
    kind = field.message_type
    schema: dict[str, Any]
    if kind is not None and kind.GetOptions().map_entry:
        schema = {"type": "object", "additionalProperties": _single(api, kind.fields_by_name["value"], schemas)}
    elif field.is_repeated:
        schema = {"type": "array", "items": _single(api, field, schemas)}
    else:
        schema = dict(_single(api, field, schemas))
    if comment := api.comments.get(field.full_name):
        schema["description"] = comment
    return schema


def _single(api: Api, field: FieldDescriptor, schemas: dict[str, object]) -> Mapping[str, object]:
    """Returns the schema of one value of a field, ignoring repetition."""
    if is_inline(field):
        return {}  # any JSON value
    if field.message_type is not None:
        return _reference(api, field.message_type, schemas)
    if field.enum_type is not None:
        return {"type": "string", "enum": [value.name for value in field.enum_type.values]}
    if field.cpp_type in _INTEGERS:
        return _INTEGERS[field.cpp_type]
    if field.cpp_type == FieldDescriptor.CPPTYPE_BOOL:
        return {"type": "boolean"}
    if field.cpp_type == FieldDescriptor.CPPTYPE_STRING:
        return {"type": "string", **({"format": "byte"} if field.type == FieldDescriptor.TYPE_BYTES else {})}
    return {"type": "number"}


def markdown(api: Api) -> Iterator[str]:
    """Yields the lines of the tables of docs/api.md, with each call that a user may make."""
    service = ""
    for name, declared in METHODS.items():
        rule = declared.access
        if not name.startswith(API) or "user" not in rule.kinds:
            continue
        method = api.method(name)
        if method.containing_service.name != service:
            service = method.containing_service.name
            about = api.comments.get(method.containing_service.full_name, "")
            yield from ("", f"## {service}", "", *([about, ""] if about else []))
            yield from ("| Call | HTTP | Role | Description |", "|---|---|---|---|")
        routes = sorted((route for route in ROUTES if route.method == name), key=lambda route: route.alias)
        http = ", ".join(f"`{route.verb} {route.path}`" for route in routes) or "gRPC only"
        comment = api.comments.get(method.full_name, "").replace("|", "\\|")
        yield f"| `{method.name}` | {http} | {_role(rule)} | {comment} |"


def _role(rule: Rule) -> str:
    """Returns the text that names the role which the rule requires."""
    if rule.role is None:
        return "any user"
    role = rule.role.lower()
    return f"{role} in `*`" if rule.scope is Scope.CLUSTER else role


def main() -> None:
    """Writes the OpenAPI document and the API page from the descriptor set named in the arguments."""
    source, document, page = map(Path, sys.argv[1:])
    api = Api(FileDescriptorSet.FromString(source.read_bytes()))
    document.write_text(json.dumps(openapi(api), indent=1, ensure_ascii=False) + "\n")
    # The tables replace everything after the hand-written introduction.
    introduction = re.split(r"^## \w+Service$", page.read_text(), maxsplit=1, flags=re.M)[0].rstrip()
    page.write_text("\n".join([introduction, *markdown(api)]) + "\n")


if __name__ == "__main__":
    main()
