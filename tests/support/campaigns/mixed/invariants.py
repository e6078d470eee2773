"""What must hold after the last step of a plan, when the network is whole again."""

from contextlib import suppress
from typing import NamedTuple

import trio

from gossamer.peers.state.records import NO_PEER

from .site import DRAIN_REASON, ID, TTL

# In seconds, before each attempt. The last outlasts self-preservation.
_SETTLING = (0, 20, 70, 900)
# In seconds: longer than a lease, and than the period of host name lookups.
_QUIET = 32
_LAST_WEIGHT = 9
_FIELDS = (
    "address", "ip", "port", "zone", "zone_from", "weight", "tags", "ttl", "permanent", "status",
    "failing", "owner", "verified",
)  # fmt: skip


class Breach(NamedTuple):
    """A broken invariant; `service` is empty if it concerns none."""

    what: str
    service: str
    details: object


def shown(peer, service):
    """Return the fields of a service's instance at a peer, or None."""
    if (found := peer._registry.find(service, ID)) is None:
        return None
    is_drained = found.override is not None and DRAIN_REASON in (found.override.reason or "")
    return {name: getattr(found, name) for name in _FIELDS} | {"drained": is_drained}


async def judge(site):
    """Return the first breach that does not end by itself, or None."""
    await trio.sleep(TTL)
    for find in (_find_differences, _find_writes, _ask_fresh_peer):
        for seconds in _SETTLING:
            await trio.sleep(seconds)
            if (breach := await find(site)) is None:
                break
            site.trace(site, f"not yet: {breach.what}")
        else:
            return breach
    return await _make_last_calls(site)


async def _find_differences(site, *others):
    peers = [*site.peers, *others]
    drains = [sorted((each.kind, each.name) for each in peer.info().drains) for peer in peers]
    if any(each != drains[0] for each in drains):
        return Breach("the drains differ", "", drains)
    for service in site.plan.services:
        instances = [shown(peer, service) for peer in peers]
        if _has_no_room(site, instances[0]):
            instances[len(site.peers) :] = filter(None, instances[len(site.peers) :])
        if what := _difference(instances) or _wrong_value(site, service, instances[0], drains[0]):
            return Breach(what, service, instances)
    return None


def _has_no_room(site, instance):
    """Whether a permanent instance is in no part because all peers are full; see limits.md."""
    if instance is None or instance["owner"] != NO_PEER:
        return False
    return all(len(own := peer._registry._own) >= own._limit for peer in site.peers)


def _difference(instances):
    if None in instances:
        return "only some peers show it" if any(instances) else ""
    differing = (name for name in instances[0] if len({str(each[name]) for each in instances}) > 1)
    return next((f"`{name}` differs" for name in differing), "")


def _wrong_value(site, service, instance, drains):
    """Return what is wrong with an instance on which the peers agree."""
    if instance is None:
        return ""
    zone, zones = instance["zone"], {peer.name: peer.config.zone for peer in site.peers}
    if zone != zones.get(instance["zone_from"], zone):
        return "its supplier has another zone"
    if zone not in site.possible_zones(service):
        return "its zone is from nowhere"
    places = {("zone", zone), ("host", instance["address"]), ("host", instance["ip"])}
    if instance["drained"] == places.isdisjoint(drains):
        return "it does not follow the drains"
    return ""


async def _find_writes(site):
    parts = [peer._gossip.parts[peer.name] for peer in site.peers]
    before = [(part.version, dict(part.records)) for part in parts]
    await trio.sleep(_QUIET)
    for part, (version, records) in zip(parts, before, strict=True):
        if part.version != version:
            keys = sorted({key for key, _ in records.items() ^ part.records.items()})
            named = (name for name in site.plan.services if any(f"\n{name}\n" in k for k in keys))
            return Breach("the writes go on", next(named, ""), keys)
    return None


async def _ask_fresh_peer(site):
    fresh = await site.start_fresh_peer()
    await trio.sleep(3)
    breach = await _find_differences(site, fresh)
    await fresh.leave()
    return breach and breach._replace(what=f"with a fresh peer, {breach.what}")


async def _make_last_calls(site):
    """Whatever came before, all peers show a new registration, and after its end they do not."""
    host, accepted = site.running[-1], {}
    last = {step.service: step.argument for step in site.plan.steps if step.kind == "register"}
    site.trace(site, f"the last registration, at p{host.number}")
    for service in sorted(last.keys() - site.with_files):  # a file would register it again
        with suppress(host.model.GossamerError):
            await site.register(host, last[service] | {"weight": _LAST_WEIGHT}, service)
            accepted[service] = last[service]
    await trio.sleep(TTL + 4)
    site.trace(site, "the last deregistration")
    for service, given in accepted.items():
        first, *_ = instances = [shown(peer, service) for peer in site.peers]
        if _difference(instances) or first is None or first["weight"] != _LAST_WEIGHT:
            return Breach("the last registration is lost", service, instances)
        if first["zone"] != given.get("zone", first["zone"]):
            return Breach("the last zone is lost", service, instances)
        await site.silence(host, None, service)
        await site.deregister(host, None, service)
    await trio.sleep(4)
    site.trace(site, "the end")
    for service in accepted:
        instances = [shown(peer, service) for peer in site.peers]
        # A service at another address may have the id now.
        if any(each and each["weight"] == _LAST_WEIGHT for each in instances):
            return Breach("the last deregistration is lost", service, instances)
    return None
