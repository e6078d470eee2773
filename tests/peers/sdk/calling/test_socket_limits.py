"""The socket options behind the limits of silence, and the argument that sets the limits."""

import socket
from itertools import product

import pytest

from gossamer import BadInput
from gossamer.peers.sdk.calling.silence import SocketLimit, read_silence_limits

KEEPALIVE = socket.SOL_SOCKET, socket.SO_KEEPALIVE


class FakeSocket:
    def __init__(self, lacks=None):
        self.options = {}
        self.calls = 0
        self._lacks = lacks

    def getsockopt(self, *option):
        return self.options.get(option, 0)

    def setsockopt(self, level, name, value):
        if name == self._lacks:
            raise OSError("Protocol not available")
        self.calls += 1
        self.options[level, name] = value


def socket_after(*settings, platform="linux", lacks=None):
    limit = SocketLimit(FakeSocket(lacks), platform)
    for setting in settings:
        limit.set(*setting)
    return limit.socket


def test_options_depend_only_on_the_last_limit_and_are_set_only_when_they_change():
    defaults = {KEEPALIVE: 0, (6, 18): 0, (6, 44): 120_000}
    settings = list(product([None, 2, 5, 30, 86_400], [False, True]))
    for before, last in product(settings, repeat=2):
        sock = socket_after(before, last)
        assert (defaults | socket_after(last).options).items() <= (defaults | sock.options).items()
        assert socket_after(before, last, last).calls == sock.calls


def test_the_schedule_of_probes_is_kept_while_they_are_off():
    call_with_timeout = (4, True), (None, True)
    first_call = socket_after(*call_with_timeout).calls
    assert socket_after(*call_with_timeout * 2).calls - first_call == 4


def test_macos_gets_its_own_options_in_seconds():
    options = socket_after((30, True), platform="darwin").options
    assert options == {KEEPALIVE: 1, (6, 0x10): 10, (6, 0x101): 1, (6, 0x102): 20, (6, 0x80): 30}


def test_an_older_kernel_gets_the_options_that_it_has():
    options = socket_after((30, False), lacks=44).options
    assert options == {KEEPALIVE: 1, (6, 4): 10, (6, 5): 1, (6, 6): 20}


@pytest.mark.parametrize("option", [5, "53", False, (5,), (1, 30), (2.5, 30), (5, 10**6), (5, "9")])
def test_wrong_limits_are_refused(option):
    with pytest.raises(BadInput, match="silence_limits must be"):
        read_silence_limits(option)


def test_limits_may_come_from_a_settings_file():
    assert read_silence_limits([3.0, None]) == (3, None)
