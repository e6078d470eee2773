"""The settings that name the Services of Kubernetes in the mesh."""

import re

from gossamer.peers.model import BadInput, ConfigError, check_namespace

from ._variables import split_list

# A label of RFC 1123, as Kubernetes requires for namespaces. Without dots, ids stay unambiguous.
_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


def check_cluster_name(name: object) -> None:
    """Raise `ConfigError` for an invalid `kubernetes_cluster`."""
    if name is not None and not (isinstance(name, str) and _LABEL.fullmatch(name.lower())):
        raise ConfigError(
            "kubernetes_cluster",
            f"kubernetes_cluster must be up to 63 letters, digits and hyphens, not {name!r}",
        )


def read_namespace_rules(given: object) -> dict[str, str]:
    """Return the mesh's namespace by that of Kubernetes; raises `ConfigError`.

    An empty value is the default namespace, and `*` the same name; the key `*` means all others.
    """
    texts = [given] if isinstance(given, str) else given or ()
    if not isinstance(texts, list | tuple) or not all(isinstance(text, str) for text in texts):
        raise _refusal(f"must be a list of texts, not {given!r}")
    rules: dict[str, str] = {}
    for entry in split_list(",".join(texts)):
        theirs, _, ours = map(str.strip, entry.partition("="))
        theirs = theirs.lower()
        if theirs != "*" and not _LABEL.fullmatch(theirs):
            raise _refusal(f"has {entry!r}: write NAME, NAME=OURS, or *=* to keep all names")
        try:
            ours = ours if ours in ("", "*") else check_namespace(ours)
        except BadInput as error:
            raise _refusal(f"has {entry!r}: {error}") from None
        if rules.setdefault(theirs, ours) != ours:
            raise _refusal(f"maps {theirs} twice")
    return rules


def _refusal(what: str) -> ConfigError:
    return ConfigError("kubernetes_namespaces", f"kubernetes_namespaces {what}")
