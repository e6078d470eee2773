"""The checks of permanent instances, which travel in the record and run at whichever peer has it.

Every peer can read such a check, and any peer may run it, also one whose operator never saw the
request. So a check moves only if it has no secret, and only reads from the instance itself:

- It is a check by TCP, by gRPC, or by HTTP with `GET` or `HEAD`, without headers or body.
- It goes to the address of the instance, and after a move it follows redirects only there.
- That address is not link-local, since clouds serve credentials there. It is a loopback address
  only if the peer itself has one: then the whole mesh is on one host.

A peer that reads checks from a record trusts none of this. It applies the rules again, and before
each run also to the address that the name resolves to; it then connects to exactly that address.
"""

import json
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any

from gossamer.peers.model import (
    CHECK_COUNT,
    CHECK_NAME_LENGTH,
    SECONDS_MOST,
    BadInput,
    CheckPlan,
    CheckTarget,
    check_seconds,
    check_text,
    clean_address,
    format_address,
    is_loopback,
    leads_elsewhere,
    numeric,
)

from ._base import CheckAddress, CheckFailed, CheckWrapper, known_ip, reason
from ._consul_kinds import ExtendedCheck
from ._definition import INTERVAL_LEAST, READING
from ._grpc import GrpcCheck
from ._http import HttpCheck
from ._kinds import TcpCheck

Resolve = Callable[[str], Awaitable[Sequence[str]]]
"""Returns the IP addresses of a host name; raises `OSError`."""

_KINDS: dict[str, type[TcpCheck | HttpCheck | GrpcCheck]] = {
    "tcp": TcpCheck,
    "http": HttpCheck,
    "grpc": GrpcCheck,
}
# Room for the most checks that an instance may have, each with a path.
_BYTES_MOST = 16 * 1024


def write_portable(
    plans: Sequence[CheckPlan], address: str, ip: str | None, home: str
) -> tuple[str, str]:
    """Return the checks and their options for a record; `home` is this peer's IP address.

    Raises `BadInput` with the name of a check that cannot move.
    """
    address = clean_address(address)
    literal = known_ip(address, ip)
    for plan in plans:
        why = _obstacle(_plain(plan.check), address) or (literal and _refusal(literal, home))
        if plan.consul and not why:
            why = _beyond_usual_limits(plan)
        if why:
            raise BadInput(
                "checks",
                f"the check {plan.name!r} cannot move to another peer, since {why}: change the"
                " check, or omit permanent",
            )
    text = _document(plans)
    if len(text) > _BYTES_MOST:
        raise BadInput(
            "checks",
            f"the checks of a permanent instance have {len(text)} bytes, and the limit is"
            f" {_BYTES_MOST}: use fewer checks, or shorter paths",
        )
    return text, _options(plans)


def is_written_as(plans: Sequence[CheckPlan], text: str, options: str) -> bool:
    """Whether `write_portable` made these texts of these checks."""
    can_move = all(type(_plain(plan.check)) in _KINDS.values() for plan in plans)
    return can_move and (_document(plans), _options(plans)) == (text, options)


def read_portable(
    text: str, options: str, resolve: Resolve, home: Callable[[], str]
) -> tuple[CheckPlan, ...]:
    """Return the checks in a record, which any peer may have written; raises `BadInput`."""
    try:
        plans = [_read(*each) for each in json.loads(text)[:CHECK_COUNT]]
        by_name = json.loads(options or "{}")
        plans = [_with_options(plan, by_name.get(plan.name, ())) for plan in plans]
    except BadInput:
        raise
    except ValueError, TypeError, LookupError, AttributeError, RecursionError:
        raise BadInput("checks", "this version cannot read them") from None
    return tuple(replace(each, check=_Confined(each.check, resolve, home)) for each in plans)


def portable_definitions(text: str, more: str, address: str) -> list[dict[str, Any]]:
    """Return the definitions from which `write_portable` made its texts, for an address."""
    definitions, by_name = [], json.loads(more or "{}")
    for kind, of_check, of_plan in json.loads(text or "[]"):
        options = {"name": _USUAL.name, **of_check, **of_plan}
        options |= {
            name: _OPTIONS[name] for name in _OPTIONS if name in by_name.get(options["name"], ())
        }
        if "every" in options:
            options["interval"] = options.pop("every")
        port = options.pop("port", None)
        place = port and format_address((address, port))
        if kind == "tcp":
            target = port or True
        elif kind == "grpc":
            service = options.pop("service", "")
            target = f"{place}/{service}" if place else service or True
        else:
            target = options.pop("path", "/")
            if place:
                target = f"{'https' if options.pop('tls', False) else 'http'}://{place}{target}"
        definitions.append({kind: target, **options})
    return definitions


def _plain(check: object) -> object:
    """Return a check without its redirects, which are an option."""
    return check.check if isinstance(check, ExtendedCheck) and not check.server_name else check


def _beyond_usual_limits(plan: CheckPlan) -> str:
    """Return why a peer that ignores the option `consul` would refuse a check; empty if not."""
    try:
        _check_limits(replace(plan, consul=False))
    except BadInput as error:
        return f"its {error.field} is out of range"
    return ""


def _obstacle(check: Any, address: str | None) -> str:
    """Return why a check cannot move; empty if it can."""
    if isinstance(check, ExtendedCheck):
        return "it has a server name for TLS"
    if type(check) not in _KINDS.values():
        return "it is not a TCP, gRPC or HTTP check"
    if check.address is not None and (address is None or _host(check.address) != _host(address)):
        return f"it goes to {check.address}, which is not the address of the instance"
    if isinstance(check, HttpCheck):
        if check.method not in READING:
            return f"its method is {check.method}, not GET or HEAD"
        if check.headers:
            return "it has a password or headers, which all peers could read"
        if check.body:
            return "it has a body"
    return ""


def _host(address: str) -> str:
    return numeric(address) or address.lower()


def _refusal(ip: str, home: str) -> str:
    """Return why a peer at `home` does not contact an IP address; empty if it does."""
    literal = numeric(ip)
    if literal is not None and is_loopback(literal):
        return "" if is_loopback(home) else f"{ip} is a loopback address, and the mesh has others"
    if literal is None or not leads_elsewhere(literal):
        return f"{ip} is a link-local address, or not a host address"
    return ""


# Each check is a list: its kind, the fields of its class, and those of its plan. Fields with their
# defaults are left out, so their names and defaults are frozen.
def _document(plans: Sequence[CheckPlan]) -> str:
    written = [
        (name, _changed(check, kind(), "address"), _changed(each, _USUAL, "check", "consul"))
        for each in plans
        for name, kind in _KINDS.items()
        if type(check := _plain(each.check)) is kind
    ]
    return json.dumps(written, separators=(",", ":")) if written else ""


# The names of each check's options, by the name of the check. Unknown ones are ignored.
def _options(plans: Sequence[CheckPlan]) -> str:
    written = {
        plan.name: ["consul"] * plan.consul + ["redirects"] * isinstance(plan.check, ExtendedCheck)
        for plan in plans
    }
    return json.dumps(written, separators=(",", ":")) if any(written.values()) else ""


def _with_options(plan: CheckPlan, names: Sequence[str]) -> CheckPlan:
    if "redirects" in names and isinstance(plan.check, HttpCheck):
        plan = replace(plan, check=ExtendedCheck(plan.check, redirects=_OPTIONS["redirects"]))
    return replace(plan, consul="consul" in names)


_OPTIONS: frozendict[str, Any] = frozendict(consul=True, redirects="host")
_USUAL = CheckPlan(check=TcpCheck())


def _changed(given: Any, usual: CheckAddress | CheckPlan, *without: str) -> dict[str, object]:
    values = {
        option.name: getattr(given, option.name)
        for option in fields(given)
        if option.name not in without
    }
    return {name: value for name, value in values.items() if value != getattr(usual, name)}


def _read(kind: str, of_check: dict[str, Any], of_plan: dict[str, Any]) -> CheckPlan:
    plan = CheckPlan(check=_KINDS[kind](**of_check), **of_plan)
    _check_limits(plan)
    if why := _obstacle(plan.check, None):
        raise BadInput("checks", f"the check {plan.name!r} is refused, since {why}")
    return replace(plan, every=max(plan.every, INTERVAL_LEAST))


def _check_limits(plan: CheckPlan) -> None:
    check_text("name", plan.name, CHECK_NAME_LENGTH)
    if plan.deregister_after is not None:
        check_seconds("deregister_after", plan.deregister_after, INTERVAL_LEAST, SECONDS_MOST)


@dataclass(frozen=True, slots=True)
class _Confined(CheckWrapper):
    """Runs a check only against an IP address that the rules allow."""

    check: Any
    resolve: Resolve = field(compare=False)
    home: Callable[[], str] = field(compare=False)

    async def run(self, target: CheckTarget) -> str:
        literal, home = numeric(target.address) or target.ip, self.home()
        try:
            found = [literal] if literal else await self.resolve(target.address)
        except OSError as error:
            raise CheckFailed(f"{target.address} does not resolve: {reason(error)}") from None
        allowed = [each for each in found if not _refusal(each, home)]
        if not allowed:
            why = _refusal(found[0], home) if found else "it has no address"
            raise CheckFailed(f"this peer does not contact {target.address}: {why}")
        ip = min(allowed, key=lambda each: (":" in each) != (":" in home))
        return str(await self.check.run(target._replace(ip=ip)))
