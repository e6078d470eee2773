"""When a chain of certificates ends, and when peers and sidecars begin to warn of that."""

from contextlib import suppress
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

# Warn in this last share of a lifetime, by when an automatic renewal is overdue.
_WARNING_SHARE, _MAX_WARNING = 0.2, timedelta(days=14)


def expiry_notice(certificate: x509.Certificate, now: datetime) -> str | None:
    """Return "expires at TIME" or "expired at TIME"; None while no renewal is overdue."""
    end = certificate.not_valid_after_utc
    lifetime = end - certificate.not_valid_before_utc
    if end - now > min(lifetime * _WARNING_SHARE, _MAX_WARNING):
        return None
    return f"{'expired' if now > end else 'expires'} at {show_time(end)}"


def show_time(moment: datetime) -> str:
    """Return a time of a certificate for a message."""
    return f"{moment:%Y-%m-%d %H:%M:%S} UTC"


def first_to_expire(
    chain: list[x509.Certificate], authorities: list[x509.Certificate]
) -> x509.Certificate:
    """Return the certificate that limits the longest-lasting path from the leaf to a CA.

    A bundle may have unrelated CAs, or both the old and the renewed form of one.
    """

    def expiry(certificate: x509.Certificate) -> datetime:
        return certificate.not_valid_after_utc

    # By the end of each path so far: its limiting certificate.
    paths, unused = {chain[0]: chain[0]}, dict.fromkeys([*chain[1:], *authorities])
    while paths:
        end = max(paths, key=lambda end: expiry(paths[end]))
        limiting = paths.pop(end)
        issuers = [candidate for candidate in unused if _is_issued_by(end, candidate)]
        if end in authorities:
            # Verification goes on to the root, if the bundle has it.
            issuers = [issuer for issuer in issuers if issuer in authorities]
            if not issuers or end.issuer == end.subject:
                return limiting
        for issuer in issuers:
            del unused[issuer]
            paths[issuer] = min(limiting, issuer, key=expiry)
    return min(chain, key=expiry)


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        certificate.verify_directly_issued_by(issuer)
        return True
    return False
