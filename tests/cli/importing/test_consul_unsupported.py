"""Warnings about the features of Consul that peers lack."""

import trio
from trio.testing import MockClock

from gossamer.cli.importing._consul_unsupported import UnsupportedFeatures
from gossamer.cli.importing._eureka import RegistryUnavailable


class Agents:
    """Has sessions, and denies the list of prepared queries."""

    def __init__(self) -> None:
        self.sessions: list[dict[str, str]] = []

    async def list_of(self, path: str) -> list[dict[str, str]]:
        if path == "query":
            raise RegistryUnavailable("403 Permission denied")
        return self.sessions if path == "session/list" else []


async def test_each_warning_comes_once_even_for_a_later_session(autojump_clock: MockClock) -> None:
    agents, warnings = Agents(), []
    features = UnsupportedFeatures(agents, warnings.append)
    await features.check()
    agents.sessions = [{"Name": "", "ID": f"s{number}", "Node": "mq"} for number in range(7)]
    with trio.move_on_after(600):
        await features.follow()
    unknown, sessions = warnings
    assert unknown == "Consul may have prepared queries, which peers lack (403 Permission denied)."
    assert sessions.startswith("Consul has live sessions: s0 on mq, s1 on mq, ")
    assert "s4 on mq and 2 more." in sessions
