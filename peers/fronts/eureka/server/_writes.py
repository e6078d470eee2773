"""Requests that change instances: registrations, heartbeats, cancellations, statuses, metadata."""

from contextlib import suppress
from dataclasses import replace

from gossamer.peers.fronts.eureka.codec import (
    LONG_MOST,
    Document,
    EurekaRegistration,
    changed_at,
    clean_whole,
    echoes_lease,
    is_held_up,
    read_instance,
    read_known,
    read_status,
    sent_ip,
    with_held_up,
)
from gossamer.peers.fronts.eureka.codec.encodings import read_body, read_query
from gossamer.peers.model import (
    IMPORT,
    Conflict,
    GossamerError,
    Instance,
    KnownStatus,
    NotFound,
    Unavailable,
    own_override,
)
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import HttpError, Request, Response, shorten

from ._applications import Applications
from ._errors import refusing

# A client that stops sends `DOWN` and cancels at the same time, and `DOWN` may arrive last.
LATE = 30.0


class WriteHandlers:
    """The handlers of requests that change instances."""

    def __init__(self, catalog: Catalog, applications: Applications) -> None:
        self._catalog = catalog
        self._applications = applications
        self.renewals = 0

    def register(self, request: Request) -> Response:
        """Register an instance."""
        app = request.parameters["app"]
        document = read_body(request)
        try:
            with refusing():
                return self._store(document, app)
        except HttpError as error:
            name = document.get("instanceId") or document.get("hostName") or "an instance"
            error.subject = f"{shorten(str(name))} of {shorten(app)}"
            raise

    def _store(self, document: Document, app: str) -> Response:
        sent = read_instance(document, app)
        wanted = sent.registration
        name = str(wanted.id)
        present = self._find(app, name)  # first, since it checks the caller
        if wanted.status == "DOWN":
            self._applications.notice()
            if self._applications.has_ended(app, name, within=LATE):
                return Response(204)
        if present is not None and 0 < sent.changed_at < changed_at(present):
            # This repeats an old registration; the later one remains valid.
            with suppress(NotFound):  # the peer has asked for this one, to learn its address
                self._renew_lease(present)
                return Response(204)
        if present is not None and echoes_lease(document, present):
            wanted = replace(wanted, ttl=present.ttl)
        if present is not None and present.checks:
            # Clients of Eureka have no checks, and so must not remove any.
            wanted = replace(wanted, is_change=True)
        if present is not None and is_held_up(present):
            status = "UP" if wanted.status == "OUT_OF_SERVICE" else wanted.status
            wanted = replace(wanted, status=status, foreign=with_held_up(str(wanted.foreign), True))
            sent = sent._replace(override=None)
        elif present is not None and _repeats_override(sent, present):
            wanted = replace(wanted, status=present.own_status)
        instance, _ = self._catalog.register_or_replace(wanted)
        if wanted.is_change:
            with suppress(NotFound):
                self._renew_lease(instance)  # an edit does not
        if sent.override not in {None, "UP"} and own_override(instance) is None:
            self._catalog.set_status(instance.service, name, sent.override)
        return Response(204)

    def renew(self, request: Request) -> Response:
        """Renew a lease; the answer never has a body, since Java's clients would parse it."""
        self.renewals += 1
        sent = clean_whole(read_query(request).get("lastDirtyTimestamp"), 0, LONG_MOST)
        try:
            present = self._applications.find(*_names(request))
            is_newer = 0 < changed_at(present) < sent
            # The registry of origin keeps a copied instance alive, until its client registers here.
            if present.source == IMPORT or is_newer:
                return Response(404)
            self._renew_lease(present)
            if present.ip is None and (ip := sent_ip(present)) is not None:
                self._add_ip(present, ip)
        except NotFound:
            return Response(404)
        except Unavailable:
            return Response(503)
        except HttpError as error:
            return Response(error.status, headers=error.headers)
        return Response(200)

    def _renew_lease(self, instance: Instance) -> None:
        # With `IdTaken`, the lease of this instance was renewed too.
        with suppress(Conflict):
            self._catalog.heartbeat(instance.service, instance.id)

    def _add_ip(self, instance: Instance, ip: str) -> None:
        """Add the IP address to an instance that a peer of an earlier version stored without it."""
        with suppress(GossamerError):  # the next heartbeat comes soon
            self._catalog.register_or_replace(replace(instance.change(), ip=ip))

    def cancel(self, request: Request) -> Response:
        """End an instance."""
        present = self._applications.find(*_names(request))
        self._applications.notice()  # so that clients see its end, even if its life was short
        self._catalog.deregister(present.service, present.id)
        return Response(200)

    def set_status(self, request: Request) -> Response:
        """Override the status of an instance."""
        value = read_query(request).get("value")
        if read_status(value) is None:
            raise HttpError(
                500,
                f"There is no status {shorten(str(value))!r}; give UP, DOWN, STARTING,"
                " OUT_OF_SERVICE or UNKNOWN as value.",
                "value",
            )
        present, status = self._applications.find(*_names(request)), read_known(value)
        self._hold_up(present, status == "UP")
        if status is None or status == "UP":
            self._end_override(present, status)
        else:
            self._catalog.set_status(present.service, present.id, status)
        return Response(200)

    def clear_status(self, request: Request) -> Response:
        """End the override of an instance."""
        present = self._applications.find(*_names(request))
        self._hold_up(present, False)
        self._end_override(present, read_known(read_query(request).get("value")))
        return Response(200)

    def _hold_up(self, instance: Instance, held: bool) -> None:
        """Remember an operator's `UP` for later registrations, as blue-green deployments need."""
        foreign = with_held_up(instance.foreign, held)
        if held != is_held_up(instance) and foreign != instance.foreign:
            self._catalog.register_or_replace(replace(instance.change(), foreign=foreign))

    def _end_override(self, instance: Instance, status: KnownStatus | None) -> None:
        """End the override, and set the instance's own status until its service reports again.

        An override of `UP` would hide that a service is down, which Eureka's server does not do.
        """
        self._catalog.clear_status(instance.service, instance.id)
        if status is not None:
            self._catalog.report(instance.service, instance.id, status)

    def set_metadata(self, request: Request) -> Response:
        """Change some metadata of an instance."""
        present = self._applications.find(*_names(request))
        metadata = {**present.metadata, **read_query(request)}
        zone = metadata.get("zone") or present.zone
        self._catalog.register_or_replace(present.change(metadata=metadata, zone=zone))
        return Response(200)

    def _find(self, app: str, id: str) -> Instance | None:
        """Return an instance, unless it is a copy from another registry."""
        try:
            found = self._applications.find(app, id)
        except GossamerError:
            return None
        return None if found.source == IMPORT else found


def _names(request: Request) -> tuple[str, str]:
    return request.parameters["app"], request.parameters["id"]


def _repeats_override(sent: EurekaRegistration, present: Instance) -> bool:
    """Whether a document is one that a peer returned, whose status is that of the override."""
    override = present.override
    return override is not None and override.status == sent.override == sent.registration.status
