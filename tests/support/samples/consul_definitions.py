"""Generated service definitions that Consul accepts both in a file and in a request."""

from random import Random

_SERVICE_FIELDS = ("Service", "Tags", "Meta", "Port", "Weights", "EnableTagOverride")
_CHECK_FIELDS = ("Name", "Notes", "Status", "Type", "ServiceID", "ServiceName", "ServiceTags")


def generate_definitions(seed, count, closed_port):
    """Return definitions with distinct ids; their checks call only `closed_port` on loopback."""
    rng = Random(seed)
    return [_service(rng, f"s{number}", closed_port) for number in range(count)]


def _some(rng, **choices):
    return {field: rng.choice(values) for field, values in choices.items() if rng.random() < 0.5}


def _service(rng, name, closed_port):
    service = {"name": name} | _some(
        rng,
        id=[name, f"{name}-1", f"{name.upper()}:80"],
        port=[0, 80],
        address=["", "localhost", "127.0.0.1", "192.0.2.7"],
        tags=[[], ["a", "b"], ["a", "x" * 200]],
        meta=[{"team_name": "a"}],
        weights=[{"passing": 5, "warning": warning} for warning in (0, 1, 3)],
        enable_tag_override=[True, False],
        tagged_addresses=[{"wan": {"address": "198.51.100.7", "port": 443}}],
    )
    checks = [_check(rng, f"{name}-c{number}", closed_port) for number in range(rng.randrange(4))]
    if len(checks) == 1 and rng.random() < 0.5:
        return service | {"check": checks[0]}
    return service | {"checks": checks}


def _check(rng, id, closed_port):
    kinds = [
        {"ttl": "1h"},
        {"ttl": "1h", "status": rng.choice(["passing", "warning", "critical"])},
        {"tcp": f"127.0.0.1:{closed_port}", "interval": "1s"},
        {"http": f"http://127.0.0.1:{closed_port}/", "interval": "1s"},
    ]
    return rng.choice(kinds) | _some(rng, id=[id], name=["Is it up?"], notes=["één\ntwo\x85\u2028"])


def as_request(definition):
    """Return the body that registers a definition; there, a check's `id` is named `CheckID`."""

    def rename(check):
        return {"CheckID" if field == "id" else field: value for field, value in check.items()}

    if "check" in definition:
        return definition | {"check": rename(definition["check"])}
    return definition | {"checks": list(map(rename, definition["checks"]))}


def agent_view(services, checks):
    """Return `/agent/services` and `/agent/checks` without the differences in the manual."""
    view = {}
    for name, service in services.items():
        view["service", name] = {field: service[field] for field in _SERVICE_FIELDS}
        view["wan", name] = service.get("TaggedAddresses", {}).get("wan")
    for name, check in checks.items():
        if check["Type"]:  # the others show the status of a service without checks
            view["check", name] = {field: check[field] for field in _CHECK_FIELDS}
    return view


def differences(view, expected):
    """Return the first entries in which two views differ."""
    rows = [
        (key, view.get(key), expected.get(key)) for key in sorted(view.keys() | expected.keys())
    ]
    return [row for row in rows if row[1] != row[2]][:3]
