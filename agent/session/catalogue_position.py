"""Remembers which version of the service catalog this node has, so that a new session need not send all of it."""

from cloudless.api.v1 import session_pb2 as pb


class CataloguePosition:
    """Holds the catalog's digest and revision for all links of one session. A digest is valid only while the copy was
    built from one link's messages."""

    def __init__(self) -> None:
        self.running = 0  # the number of running links
        self._digest = b""
        self._revision = 0
        self._source: object = object()

    def offer(self, hello: pb.Hello, link: object) -> None:
        """Adds the position to `hello`, unless a running link could change the copy before the coordinator answers."""
        if self._digest and not self.running:
            hello.catalogue_digest, hello.catalogue_revision = self._digest, self._revision
            self._source = link

    def took(self, last_part: pb.Catalogue, link: object) -> None:
        """Records the position after a received catalog, or forgets it if a delta does not continue this link's
        copy."""
        if last_part.full or (self._source is link and last_part.revision >= self._revision):
            self._digest, self._revision, self._source = last_part.digest, last_part.revision, link
        else:
            self._digest, self._source = b"", object()
