"""Keeps the instance of `gossamer exec` at an address at which its command listens."""

from __future__ import annotations

from contextlib import suppress
from typing import Protocol

import click
import trio

from gossamer.cli.common.output import note
from gossamer.gossip import Backoff
from gossamer.peers import GossamerError
from gossamer.peers.system.local_ports import ServerAddress, misplaced_warning

from ._specs import CommandSpec

# In seconds.
_FIRST_INTERVAL = 0.05
_MAX_INTERVAL = 1.0


class Relocatable(Protocol):
    """A registration whose address can change."""

    @property
    def default_address(self) -> str:
        """The address of `--address`, or else the peer's."""
        ...

    async def relocate(self, address: str | None) -> None:
        """Have the instance listed at this address; None means the default."""
        ...


async def follow_server(home: Relocatable, spec: CommandSpec) -> None:
    """Use the other IP version if only that works, or else warn once; run until cancelled."""
    port = spec.fields.get("port")
    if spec.proxy is not None or not isinstance(port, int):
        return  # Envoy listens at the registered address
    server = ServerAddress()
    backoff = Backoff(_FIRST_INTERVAL, _MAX_INTERVAL)
    is_fixed = "address" in spec.fields
    has_warned = False

    def probe(default: str) -> str | None:
        server.update(default, port)
        is_usable = server.is_settled and not (is_fixed and server.other)
        if is_usable or has_warned:
            return None
        warning = misplaced_warning(spec.service, default, port)
        if warning is not None and not is_fixed:
            server.update(default, port)  # the port may have opened after the first probe
            return None if server.is_settled else warning
        return warning

    while True:
        await trio.sleep(backoff.next_delay())
        with suppress(OSError, GossamerError, click.ClickException):  # the next round retries
            default = home.default_address
            is_current = server.is_settled and server.other is None and server.default == default
            if not is_current and (warning := await trio.to_thread.run_sync(probe, default)):
                note(f"Warning: {warning}.")
                has_warned = True
            if not is_fixed:
                await home.relocate(server.other)
