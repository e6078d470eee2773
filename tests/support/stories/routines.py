"""What repeats in the background of a story, and the peers that its clients choose."""

import re
from itertools import count

import trio

from gossamer import GossamerError


class Route:
    """The peers of a client, in the words of a story.

    a or b            the first one that accepts the request, so the client fails over and back
    a and b           each of them
    a and b in turn   the next one for each request, as behind a balancer without affinity
    """

    def __init__(self, text, running_peers):
        self._hosts = re.findall(r"\b[a-z]\b", text)
        self._turns = count() if text.endswith(" in turn") else None
        self._wants_all = " and " in text and self._turns is None
        self._running_peers = running_peers

    def send(self, request):
        """Call `request` with the chosen peers; raise the last error if none has accepted it."""
        running = self._running_peers()
        first = next(self._turns) % len(self._hosts) if self._turns else 0
        hosts = self._hosts[first:] + self._hosts[:first]
        peers, errors = [running[host] for host in hosts if host in running], []
        for peer in peers:
            try:
                request(peer)
            except GossamerError as error:
                errors.append(error)
            else:
                if not self._wants_all:
                    return
        if errors and len(errors) == len(peers):
            raise errors[-1]


class Routines:
    """Named tasks that repeat an action until they are stopped or replaced."""

    def __init__(self, nursery):
        self._nursery = nursery
        self._scopes = {}
        self._errors = set()

    def start(self, name, action, pause):
        """Await `action` again and again, with a pause of so many seconds after each."""
        self.stop(name)
        self._scopes[name] = trio.CancelScope()
        self._nursery.start_soon(self._repeat, self._scopes[name], name, action, pause)

    def stop(self, name):
        if name in self._scopes:
            self._scopes.pop(name).cancel()

    def take_errors(self):
        """Return the distinct errors since the last call."""
        errors, self._errors = sorted(self._errors), set()
        return errors

    async def _repeat(self, scope, name, action, pause):
        with scope:
            while True:
                try:
                    await action()
                except GossamerError as error:
                    self._errors.add(f"error: {type(error).__name__} in {name}")
                await trio.sleep(pause)
