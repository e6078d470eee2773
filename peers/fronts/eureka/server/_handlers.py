"""The handlers of all requests from Eureka's clients."""

from typing import Any

from gossamer.peers.fronts.eureka.codec.encodings import read_form
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import HttpError, Request, Response

from ._applications import Applications
from ._reads import ReadHandlers
from ._writes import WriteHandlers


class Handlers:
    """The handlers of one mount."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self.applications = Applications(catalog)
        self.reads = ReadHandlers(catalog, self.applications)
        self.writes = WriteHandlers(catalog, self.applications)

    def show_status(self, request: Request) -> Response:
        """Return the state of this peer in Eureka's form."""
        known = self.applications
        known.notice()
        others = {each.name: each.status == "alive" for each in self._catalog.members()}
        form = read_form(request)
        shown: dict[str, Any] = {
            "generalStats": {
                "applications": str(len(known.by_name)),
                "instances": str(sum(map(len, known.by_name.values()))),
                "changes": str(known.updates),
                "renewals": str(self.writes.renewals),
            },
            "applicationStats": {
                "registered-replicas": ",".join(others),
                "available-replicas": ",".join(name for name, here in others.items() if here),
                "unavailable-replicas": ",".join(name for name, here in others.items() if not here),
            },
        }
        return Response(200, form.document("status", shown), form.content_type)

    def refuse_replication(self, _: Request) -> Response:
        """Refuse to be a replica, which a peer does not need."""
        raise HttpError(
            403,
            "This peer cannot be a replica of a Eureka server; copy the server's instances with"
            " 'gossamer import eureka://HOST:PORT'.",
        )
