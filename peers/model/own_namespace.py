"""Calls by name stay in the program's namespace: its helper's, or else `GOSSAMER_NAMESPACE`.

Nothing falls back to the default namespace. Clients ask their handle at each call, since a module
may make them before its helper. A handle reads the variable only once, since a read at each call
would slow a choice by half.

Lookups, watches and registrations do not follow it. The default namespace's full names have no
slash, so `deregister(instance.service, instance.id)` would hit another service.
"""

from functools import lru_cache

from gossamer.peers.inputs.environment import namespace_in_variable

from ._errors import BadInput
from ._namespaces import full_name

# So that a namespace is checked once, and not at each call.
_full_name = lru_cache(1024)(full_name)


class OwnNamespace:
    """The namespace of the program that uses a handle; any thread may read it."""

    def __init__(self) -> None:
        self.of_helpers: tuple[str, ...] = ()
        # None if the helpers disagree.
        self._namespace: str | None = namespace_in_variable()

    def add_helper(self, namespace: str) -> None:
        """Note that the handle belongs to a helper that registers in this namespace."""
        if namespace not in self.of_helpers:
            self.of_helpers += (namespace,)
            self._namespace = namespace if len(self.of_helpers) == 1 else None

    def full_name(self, service: str) -> str:
        """Return the service that a call by this plain name means; raises `BadInput`."""
        return service if self._namespace == "" else _full_name(service, self._read())

    def check_choice(self, service: str, namespace: str | None) -> None:
        """Raise `BadInput` if `choose` might mean either the program's or the default namespace.

        It takes names as `lookup` does, since programs divide work with the two.
        """
        if self._namespace != "" and namespace is None and "/" not in str(service):
            own = self._read()
            raise BadInput(
                "namespace",
                f"this program runs in the namespace {own!r}: to choose {service!r}, pass"
                f" namespace={own!r}, or namespace='' for the default one",
            )

    def _read(self) -> str:
        if self._namespace is None:
            first, second, *_ = self.of_helpers
            raise BadInput(
                "namespace",
                f"this handle has helpers in the namespaces {first!r} and {second!r}:"
                " pass namespace= to say which one to call",
            )
        return self._namespace
