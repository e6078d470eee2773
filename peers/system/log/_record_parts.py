"""Keeps the parts of a log line beside its record's plain text, for the command line."""

import logging
from itertools import chain

from gossamer.gossip import compose, has_parts, move_parts


def format_sentence(template: object, args: tuple[object, ...]) -> str:
    """As `template % args`, but sentences keep their parts if the template has only `%s`."""
    if not args:
        return compose(template)
    texts = str(template).split("%s")
    if any("%" in text for text in texts):
        return str(template) % args
    return compose(*chain(*zip(texts, (*args, ""), strict=True)))


def keep_parts(record: logging.LogRecord) -> None:
    """Move the parts of a record's arguments to the record."""
    args = record.args
    if isinstance(args, tuple) and any(map(has_parts, args)):
        move_parts(format_sentence(record.msg, args), record)
        record.args = tuple(str(arg) if isinstance(arg, str) else arg for arg in args)


def sentence_of(record: logging.LogRecord) -> str:
    """Return the message of a record with its parts, and without a remark of the rate limits."""
    if has_parts(record):
        return compose(record)
    return getattr(record, "sentence", None) or record.getMessage()
