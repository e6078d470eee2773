"""Recognizes environment variables with credentials, which must not become metadata."""

import re

# `APIKEY` and `KEY_2` match; `KEYSPACE`, `BYPASS` and `AUTHOR` do not.
_NAME = re.compile(
    r"secret|passw|passphrase|credential|base64|connection_?string"
    r"|(key|token|pwd)s?(?![a-z])"
    r"|(?<![a-z])((db)?pass|pw|psk|auth|authorization|bearer|jwt|dsn|salt|creds?)(?![a-z])"
)
_VALUE = re.compile(
    r"""
      :[^\s@]*(?<!/)@(?!sha256:)            # user:password@host, but not an image's digest
    | ://[^\s/@]{16,}@                      # a token as the user of a URL
    | jdbc:oracle:\w+:\w+/
    | -----BEGIN[ ][A-Z ]*PRIVATE
    | (?i:\b(?:bearer|basic)[ ][\w+/.~-]{12})
    | \beyJ[\w-]{8}                         # JSON in Base64, as in a JWT
    | \b(?:AKIA|ASIA)[A-Z0-9]{16}
    | \b(?:gh[pousr]_|github_pat_|glpat-|xox[a-z]-|[sr]k_(?:live|test)_|hv[sb]\.|AIza)[\w-]{8}
    | \bsk-[\w-]{20}
    | hooks\.slack\.com/|/api/webhooks/
    """,
    re.VERBOSE,
)
# The name of a field in JSON, YAML, a query or a connection string.
_FIELD = re.compile(r"""(?<![\w.-])(?<!//)([\w.-]+)["']?\s*[:=](?!//|\d{1,5}(?:[/,]|$))""")
_SIGNATURES = {"sig", "signature", "x-amz-signature"}
_WORD = re.compile(r"[A-Za-z0-9+/_-]{24,}")
# Random text changes between capitals, small letters and digits at about 60 % of its characters.
_CLASS_RUN = re.compile(r"[A-Z]?[a-z]+|[A-Z]+|[0-9]+")
_RANDOM_SHARE = 0.36
# Metadata has far shorter values, so the rest cannot be published anyway.
_MAX_EXAMINED = 16_384


def is_secret_name(name: str) -> bool:
    """Whether the name of a variable or field suggests a credential."""
    return _NAME.search(name.lower()) is not None


def is_secret_value(value: str) -> bool:
    """Whether a value looks like a credential, or contains one.

    Hexadecimal text does not: it is usually a commit, a digest or a UUID.
    """
    value = value[:_MAX_EXAMINED]
    return (
        _VALUE.search(value) is not None
        or any(
            is_secret_name(name) or name.lower() in _SIGNATURES for name in _FIELD.findall(value)
        )
        or any(map(_is_random, _WORD.findall(value)))
    )


def _is_random(word: str) -> bool:
    has_both_cases = word not in (word.lower(), word.upper())
    return has_both_cases and len(_CLASS_RUN.findall(word)) >= _RANDOM_SHARE * len(word)
