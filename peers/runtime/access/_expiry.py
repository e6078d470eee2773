"""When the certificates of the HTTP interface end.

The peer's own chain ends with its first certificate to expire.
The authorities of clients end with the last one, since a bundle may keep retired ones.
"""

from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509

from gossamer.peers.system.files import read_file
from gossamer.peers.system.files.certificates import expiry_notice, first_to_expire, show_time

_FILE_BYTES = 4 << 20


class Expiry:
    """The dates of the files as they were loaded."""

    def __init__(self, certificate: Path, client_ca: Path | None) -> None:
        chain = _read(certificate)
        authorities = [] if client_ca is None else _read(client_ca)
        limiting = [first_to_expire(chain, authorities)] if chain else []
        limiting += sorted(authorities, key=_end)[-1:]
        self._files = {limit: certificate if limit in chain else client_ca for limit in limiting}
        self.end = min(map(_end, limiting)) if chain else None
        """None if the dates cannot be read."""

    def describe(self) -> str:
        """Return the clause for the line `security`."""
        if self.end is None:
            return "TLS with an unknown end"
        verb = "expired at" if datetime.now(UTC) > self.end else "until"
        return f"TLS {verb} {show_time(self.end)}"

    def warnings(self) -> list[str]:
        """Return a sentence for each certificate that has expired, or is about to."""
        warnings = []
        for certificate, path in self._files.items():
            if notice := expiry_notice(certificate, datetime.now(UTC)):
                subject = certificate.subject.rfc4514_string() or "without a subject"
                warnings.append(f"the certificate {subject} from {path} {notice}: renew it")
        return warnings


def _read(path: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(read_file(path, _FILE_BYTES))
    except OSError, ValueError, x509.InvalidVersion:
        return []  # OpenSSL is more lenient, and has loaded it


def _end(certificate: x509.Certificate) -> datetime:
    return certificate.not_valid_after_utc
