"""Renames instances whose default id another host has too, together with their checks."""

import trio

from gossamer.peers.model import GossamerError
from gossamer.peers.runtime.health import CheckScheduler
from gossamer.peers.state.registry import Registry
from gossamer.peers.system.log import logger

from ._lifecycle import Lifecycle


async def rename_shared_ids(
    peer: str, registry: Registry, life: Lifecycle, checks: CheckScheduler
) -> None:
    """Rename the instances that the registry finds, until cancelled."""

    def rename(service: str, former_id: str) -> None:
        extra = {"peer": peer, "about": (service, former_id)}
        conflict = f"another host has instance {former_id} of {service} too"
        try:
            with life.acting(by_itself=True) as now:
                instance = registry.rename_shared(service, former_id, now)
        except GossamerError as error:
            logger.warning("%s, and this one cannot be renamed: %s", conflict, error, extra=extra)
            return
        if instance is not None:
            checks.rename(former_id, instance)
            logger.info("%s, so this one is now %s", conflict, instance.id, extra=extra)

    shared_ids = registry.shared_ids
    while True:
        woken = trio.Event()
        shared_ids.notify = woken.set
        while shared_ids.due:
            subject, _ = shared_ids.due.popitem()
            rename(*subject)
            await trio.lowlevel.checkpoint()
        await woken.wait()
