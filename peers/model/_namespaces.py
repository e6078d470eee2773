"""Namespaces: a service in another namespace is another service, also if it has the same name.

Outside the default namespace, a service has a full name, such as `staging/orders`. No plain name
has a slash, so the registry needs no other distinction.
"""

from collections.abc import Callable, Iterable

from ._errors import BadInput
from ._limits import NAMESPACE_LENGTH
from ._validation import check_name, check_names, check_visible, one_name

ALL_NAMESPACES = "*"
"""Stands for all namespaces in a list of services."""

# Names that no namespace can have, and why.
_NO_NAMES = {
    # Its users would never find another one with this name.
    "public": "is Nacos' name of the default one; omit it",
    ALL_NAMESPACES: "means all namespaces, and is valid only for listing services; name one",
}


def check_namespace(value: object) -> str:
    """Return the name of a namespace."""
    name = one_name(check_name("namespace", value, NAMESPACE_LENGTH))
    check_visible("namespace", name)
    if name in _NO_NAMES:
        raise BadInput("namespace", f"namespace '{name}' {_NO_NAMES[name]}")
    return name


def one_namespace(
    named: Iterable[object],
    services: Iterable[str] = (),
    *,
    default: str = "",
    check: Callable[[object], str] = check_namespace,
) -> str:
    """Return the namespace that all these values and full names mean; empty for the default one.

    None, an empty text and a plain name say nothing. `default` is a name for the default one
    among the values. Raises `BadInput` if they disagree, or for a namespace that cannot exist.
    """
    given = (each for each in named if each is not None and each != "")
    found = {"" if each == default else check(each) for each in given}
    found |= {check_namespace(split_name(each)[0]) for each in services if "/" in each}
    if len(found) > 1:
        first, second, *_ = (repr(each or default) for each in sorted(found))
        raise BadInput("namespace", f"the namespaces {first} and {second} are both named; name one")
    return found.pop() if found else ""


def full_name(service: str, namespace: str | None) -> str:
    """Return the full name of a service; None and an empty text are the default namespace.

    A full name stays as it is. Raises `BadInput` for a namespace that cannot exist.
    """
    if not namespace:
        return service
    namespace = check_namespace(namespace)
    return service if "/" in str(service) else f"{namespace}/{service}"


def selected_service(service: str | None, namespace: str | None) -> str | None:
    """As `full_name`, for an operation that covers the whole mesh unless it gets a service."""
    if namespace and not service:
        raise BadInput(
            "namespace", "namespace is that of one service, and selects none: give the service too"
        )
    return service and full_name(service, namespace)


def split_name(service: str) -> tuple[str, str]:
    """Return the namespace of a service, empty for the default one, and its name there."""
    namespace, _, name = service.rpartition("/")
    return namespace, name


def check_subject(service: object, id: object) -> tuple[str, str]:
    """Return the names of an existing instance, whose service may be in any namespace."""
    if not isinstance(service, str) or "/" not in service:
        return check_names(service, id)
    namespace, name = split_name(service)
    return check_names(name, id, namespace=check_namespace(namespace))
