"""Finds the subject in the text of an instance's event; peers send no field for the rest."""


def split_event(text: str, service: str, instance: str | None) -> tuple[str, str]:
    """Return the parts of "SUBJECT of SERVICE REST"; the rest is empty for any other text."""
    separator = f" of {service} "
    # An id may contain the separator. The other subjects, an address or a count, cannot.
    if instance is not None and text.startswith(instance + separator):
        return instance, text.removeprefix(instance + separator)
    subject, _, rest = text.partition(separator)
    return subject, rest
