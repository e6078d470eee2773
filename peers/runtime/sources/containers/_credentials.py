"""Recognizes environment variables with credentials, which must not become metadata."""

import re

from gossamer.peers.model import METADATA_VALUE_LENGTH

# `APIKEY` and `KEY_2` match; `KEYSPACE`, `BYPASS` and `AUTHOR` do not.
_NAME = re.compile(
    r"secret|passw|passphrase|credential|base64|connection_?string"
    r"|(key|token|pwd)s?(?![a-z])"
    r"|(?<![a-z])((db)?pass|pw|psk|auth|authorization|bearer|jwt|dsn|salt|creds?)(?![a-z])"
)
_VALUE = re.compile(
    r"""
      (?<!mailto):[^\s@]{0,256}(?<!/)@(?!sha256:)  # user:password@host; not an image's digest
    | ://[^\s/@]{16,}@                      # a token as the user of a URL
    | jdbc:oracle:\w+:\w+/
    | -----BEGIN[ ][A-Z ]*PRIVATE
    | \b[Bb]earer[ ](?!auth)[\w+/.~-]{12}
    | \bToken[ ](?=[a-z]*\d)\w{16}
    | \$(?:2[aby]|[56y]|argon2\w+)\$[^\s]{20}  # the hash of a password
    | \bBasic[ ](?![A-Z]?[a-z]+\b)[\w+/]{8}
    | \beyJ[\w-]{8}                         # JSON in Base64, as in a JWT
    | \b(?:AKIA|ASIA)[A-Z0-9]{16}
    | \b(?:gh[pousr]_|github_pat_|glpat-|xox[a-z]-|[sr]k_(?:live|test)_|hv[sb]\.|SG\.|AIza)[\w-]{8}
    | \bsk-[\w-]{20}
    | hooks\.slack\.com/|/api/webhooks/
    """,
    re.VERBOSE,
)
# The name of a field in JSON, YAML, a query or a connection string.
_FIELD = re.compile(r"""(?<![\w.-])(?<!//)([\w.-]+)["']?\s*[:=](?!//|\d{1,5}(?:[/,]|$))""")
# The name of a command-line option with a value, or of an XML element.
_OPTION = re.compile(r"(?:(?<!\S)--|<)([\w-]+)(?:>| (?!-))")
_SIGNATURES = {"sig", "signature", "x-amz-signature"}
_TOKEN = re.compile(r"[A-Za-z0-9+/_-]{24,}")
_READABLE = re.compile(r"[0-9a-f]{7,}|[A-Z][a-z]{3,}|[a-z]{4,}|[/_-]")
# Of random Base64, about two thirds are letters outside words, in both cases.
_MIN_SHARE_OF_EACH_CASE = 0.15


def is_secret_name(name: str) -> bool:
    """Whether the name of a variable or field suggests a credential."""
    return _NAME.search(name.lower()) is not None


def is_secret_value(value: str) -> bool:
    """Whether a value looks like a credential, or contains one.

    Hexadecimal text does not: it is usually a commit, a digest or a UUID.
    """
    value = value[:METADATA_VALUE_LENGTH]  # a longer one cannot be published anyway
    names = _FIELD.findall(value) + _OPTION.findall(value)
    return (
        _VALUE.search(value) is not None
        or any(is_secret_name(name) or name.lower() in _SIGNATURES for name in names)
        or any(map(_is_random, _TOKEN.findall(value)))
    )


def _is_random(token: str) -> bool:
    rest = _READABLE.sub("", token)
    rarer = min(sum(map(str.islower, rest)), sum(map(str.isupper, rest)))
    return rarer >= _MIN_SHARE_OF_EACH_CASE * len(token)
