"""Reads signed assignments for scripted agents, which check no signatures."""

from cloudless.api.v1 import session_pb2 as pb


def opened(message: pb.ConnectResponse) -> pb.ConnectResponse:
    """Returns a signed set as the message `assignments`, and any other message as it is."""
    if not message.HasField("signed_assignments"):
        return message
    signed = message.signed_assignments
    revision = pb.AssignmentLease.FromString(signed.lease.lease).revision
    listed = pb.AssignmentList.FromString(signed.assignments).assignments
    plain = pb.AssignmentSet(revision=revision, assignments=listed)
    return pb.ConnectResponse(assignments=plain, traceparents=message.traceparents)
