"""Parses a stream of server-sent events (`text/event-stream`)."""


class EventStreamParser:
    """Reads server-sent events, line by line."""

    def __init__(self) -> None:
        self._data: list[str] = []
        self.id = ""
        """The id of the last event."""

    def feed(self, line: str) -> str | None:
        """Read a line without its line feed; return an event's data if the line completes one."""
        if not line:
            data, self._data = self._data, []
            return "\n".join(data) if data else None
        name, _, value = line.partition(":")
        value = value.removeprefix(" ")
        if name == "data":
            self._data.append(value)
        elif name == "id":
            self.id = value
        return None
