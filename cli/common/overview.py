"""What terminals take from the dashboard's state, so that both describe a mesh alike."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from click import ClickException

from gossamer.peers.inputs import routes

from .client import PeerClient


class Overview(NamedTuple):
    """Additions to a screen, which must also be right without them."""

    partition: str = ""
    """Such as `Suspected partition: 4 members in west are unreachable`."""
    services: Mapping[str, list[str]] = {}
    """The services of members with generated names."""

    def label(self, member: str) -> str:
        """Return a member's name with its service, such as `vm-0eea3c85 (orders)`."""
        services = self.services.get(member)
        if not services or f"-keeper-{services[0]}-" in member:
            return member
        return f"{member} ({services[0]}{', ...' if services[1:] else ''})"


def read_overview(client: PeerClient) -> Overview:
    """Ask the peer; the result is empty if it is too old, refuses the token, or is gone."""
    try:
        response = client.ask(routes.OVERVIEW)
    except ClickException:
        return Overview()
    titles = (
        problem["title"] for problem in response["problems"] if problem["kind"] == "partition"
    )
    return Overview(
        next(titles, "").replace("Partition", "Suspected partition", 1),
        {member["name"]: member.get("services", []) for member in response["members"]["changed"]},
    )
