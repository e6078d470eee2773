"""`Registration`, the value that every API gives to the registry."""

from dataclasses import FrozenInstanceError, fields

import pytest

from gossamer.peers import Registration
from gossamer.peers.model import RegistrationFields


def test_a_call_may_name_every_field_that_a_service_decides() -> None:
    """A new field must be in both classes, or callers could not set it."""
    of_value = {each.name for each in fields(Registration)}
    assert RegistrationFields.__annotations__.keys() == of_value - {
        "service",
        "source",
        "foreign",
        "is_change",
        "checked",
        "ip",
        "guest",
    }
    assert RegistrationFields.__required_keys__ == {"port"}


def test_a_registration_is_a_value() -> None:
    """A registration can be stored, compared and passed on, but not changed."""
    wanted = Registration(service="orders", port=8080)
    assert wanted == Registration(service="orders", port=8080, source="process")
    with pytest.raises(FrozenInstanceError):
        wanted.port = 1  # type: ignore[misc]
