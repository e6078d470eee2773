"""Makes errors name what the user probably meant ("did you mean")."""

from collections.abc import Collection, Iterable, Mapping

# Our settings, options, arguments and scenario keys, by the words of Consul, Serf, other libraries
# and the literature. Spelling would mislead: `port` is closer to `export` than to `bind`.
_OUR_NAMES: Mapping[str, tuple[str, ...]] = {
    **dict.fromkeys(["seed", "seeds", "seed_nodes", "retry_join", "start_join"], ("join",)),
    **dict.fromkeys(["host", "ip"], ("address", "bind")),
    **dict.fromkeys(["address", "addr"], ("address", "bind", "advertise")),
    **dict.fromkeys(["port", "bind_port", "listen"], ("bind", "listen")),
    **dict.fromkeys(["http_port", "http_addr", "client", "client_addr"], ("http",)),
    **dict.fromkeys(["datacenter", "dc"], ("region", "datacenter")),
    **dict.fromkeys(["node", "node_name"], ("name", "member", "owner")),
    **dict.fromkeys(["id", "node_id"], ("name",)),
    **dict.fromkeys(["fanout", "fan_out"], ("tree_arity", "gossip_nodes")),
    "config_dir": ("services_dir",),
    "dns_port": ("dns",),
    "encrypt": ("key_file",),
    "format": ("json", "log_format"),
    "interval": ("every",),
    "name": ("id",),
    "nodes": ("peers",),
    "output": ("out", "json"),
    "peers": ("join",),
}


def our_names(word: str, known: Collection[str]) -> list[str]:
    """Return the known names for a word that other tools use."""
    return [name for name in _OUR_NAMES.get(word.lower().replace("-", "_"), ()) if name in known]


def suggest(name: str, known: Collection[str]) -> str:
    """Return the end of an error about an unknown name: the one that was meant, or all of them."""
    near = " or ".join(our_names(name, known)) or nearest(name, known)
    return f"expected one of {', '.join(known)}" if near is None else f"did you mean {near}?"


def nearest(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that a user probably meant, or None."""
    from difflib import get_close_matches  # loaded only after a mistake

    return next(iter(get_close_matches(name, known, n=1)), None)
