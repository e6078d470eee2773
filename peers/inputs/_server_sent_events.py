"""Parses a stream of server-sent events (`text/event-stream`)."""


class EventStreamParser:
    """Reads server-sent events, line by line."""

    def __init__(self) -> None:
        self._data: list[str] = []
        self._next_id: str | None = None
        self.id = ""
        """The id of the last complete event: a stream that breaks must continue behind that one."""

    def feed(self, line: str) -> str | None:
        """Read a line without its line feed; return an event's data if the line completes one."""
        if not line:
            if self._next_id is not None:
                self.id, self._next_id = self._next_id, None
            data, self._data = self._data, []
            return "\n".join(data) if data else None
        name, _, value = line.partition(":")
        value = value.removeprefix(" ")
        if name == "data":
            self._data.append(value)
        elif name == "id":
            self._next_id = value
        return None
