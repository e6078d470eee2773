"""Formats values and errors of any type for sentences."""


def describe_time(seconds: float) -> str:
    """Return a length of time in its largest fitting unit, without its sign."""
    length = abs(seconds)
    for size, unit in ((86400, "days"), (3600, "hours"), (60, "minutes")):
        if length >= 2 * size:
            return f"{length / size:.1f} {unit}".replace(".0 ", " ")
    return f"{length:.1f} seconds".replace(".0 ", " ")


_VALUE_LENGTH = 40
_ERROR_LENGTH = 200


def show_value(value: object) -> str:
    """Return `repr(value)`, shortened."""
    try:
        shown = repr(value)
    except Exception:  # noqa: BLE001 - `__repr__` may be anybody's code
        # Python refuses to convert integers of thousands of digits to text.
        return "a number of thousands of digits" if type(value) is int else "the given value"
    return shown if len(shown) <= _VALUE_LENGTH else f"{shown[: _VALUE_LENGTH - 3]}..."


def describe_error(error: BaseException) -> str:
    """Return the type and text of an error, as one short line."""
    try:
        text = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
    except Exception:  # noqa: BLE001 - `__str__` may be anybody's code
        text = type(error).__name__
    shown = "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)
    return shown if len(shown) <= _ERROR_LENGTH else f"{shown[: _ERROR_LENGTH - 1]}…"


def set_module(module: str, *definitions: object) -> None:
    """Make tracebacks, pickles and `help` name the public module of classes and functions.

    Their files may then move. The hints of fields must not be texts, since `get_type_hints`
    resolves them in `module`.
    """
    for definition in definitions:
        definition.__module__ = module
