"""The CA of `gossamer certgen`, and the certificates that it signs, in the working directory.

Each certificate is a pair of files, NAME.pem and NAME.key. A key is never replaced, so a renewal
changes only one file under a running peer. The CA's certificate is never replaced either.
"""

import re
import secrets
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple, Self

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from gossamer.cli.common.failures import UserError
from gossamer.cli.common.output import note
from gossamer.peers.system.files import read_file, write_whole
from gossamer.peers.system.files.certificates import show_time

_CA_FILE, _CA_KEY_FILE = Path("ca.pem"), Path("ca.key")
_CA_LIFETIME, _LIFETIME = timedelta(days=3650), timedelta(days=90)
# A host whose clock is behind must accept a new certificate.
_BACKDATED = timedelta(hours=1)
_FILE_BYTES = 1 << 20
# RFC 5280, appendix A.
_COMMON_NAME_LENGTH = 64
# A last label of digits is a mistyped address.
_HOST_NAME = re.compile(r"(\*\.)?([\w-]{1,63}\.)*(?!\d+$)[\w-]{1,63}", re.ASCII)
_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)

Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
Names = Sequence[x509.DNSName | x509.IPAddress]


def parse_subjects(arguments: Sequence[str]) -> list[Names]:
    """Return the names of each certificate; the first one also names its files."""
    subjects: dict[str, Names] = {}
    for argument in arguments:
        names = [_parse_name(name.strip(), argument) for name in argument.split(",")]
        # Some file systems ignore the case.
        stem = str(names[0].value).lower()
        if stem == _CA_FILE.stem or stem.startswith("*"):
            raise UserError(f"The files cannot be named {stem!r}; put another name first.")
        if subjects.setdefault(stem, names) is not names:
            raise UserError(f"Two certificates begin with {stem}; each needs its own first name.")
    return list(subjects.values())


def _parse_name(name: str, argument: str) -> x509.DNSName | x509.IPAddress:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        if _HOST_NAME.fullmatch(name):
            return x509.DNSName(name)
    fault = f"{name!r} is neither an ASCII host name nor an IP address"
    if not name:
        fault = f"{argument!r} has an empty name"
    raise UserError(f"{fault}; join names with commas, without spaces or ports: web-1,10.0.0.7.")


class Authority(NamedTuple):
    """A CA with its key. Its methods raise `UserError`, or `OSError` if they cannot write."""

    certificate: x509.Certificate
    key: Key

    @classmethod
    def open(cls) -> Self:
        """Return the CA of the working directory, or create one if both of its files are absent."""
        if not _CA_FILE.exists() and not _CA_KEY_FILE.exists():
            return cls._create()
        for missing, present in (_CA_FILE, _CA_KEY_FILE), (_CA_KEY_FILE, _CA_FILE):
            if not missing.exists():
                raise UserError(
                    f"This directory has {present}, but no {missing}. Run this where both are, or"
                    " in an empty directory for a new CA."
                )
        key = _read_key(_CA_KEY_FILE)
        # While users change their CA, the file has the old one and the new one.
        matching = [
            each for each in _read_certificates(_CA_FILE) if each.public_key() == key.public_key()
        ]
        if not matching:
            raise UserError(f"{_CA_KEY_FILE} is not the key of a certificate in {_CA_FILE}.")
        certificate = max(matching, key=lambda each: each.not_valid_after_utc)
        if (end := certificate.not_valid_after_utc) < datetime.now(UTC):
            raise UserError(
                f"{_CA_FILE} expired at {show_time(end)}; run this in an empty directory for a"
                " new CA."
            )
        return cls(certificate, key)

    @classmethod
    def _create(cls) -> Self:
        key = _create_key(_CA_KEY_FILE)
        # Clients tell the CAs in one file apart by their names.
        title = f"Gossamer CA {secrets.token_hex(4)}"
        certificate = (
            _begin(title, key, _CA_LIFETIME)
            .issuer_name(_common_name(title))
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_SIGNS_CERTIFICATES, critical=True)
            .sign(key, hashes.SHA256())
        )
        _write_certificate(_CA_FILE, certificate)
        note(f"Created a CA: give {_CA_FILE} to all clients, and keep {_CA_KEY_FILE} secret.")
        return cls(certificate, key)

    def issue(self, names: Names, *, client: bool) -> None:
        """Write or renew the certificate of a server, which with `client` may also call others."""
        title = str(names[0].value)
        file, key_file = Path(f"{title}.pem"), Path(f"{title}.key")
        before = _read_certificates(file)[0] if file.exists() else None
        if before is not None and not key_file.exists():
            raise UserError(
                f"This directory has {file}, but no {key_file}. Put the key back, or delete"
                f" {file} to get a new key."
            )
        key = _read_key(key_file) if key_file.exists() else _create_key(key_file)
        uses = [ExtendedKeyUsageOID.SERVER_AUTH]
        if client:
            uses.append(ExtendedKeyUsageOID.CLIENT_AUTH)
        certificate = (
            _begin(title, key, _LIFETIME)
            .issuer_name(self.certificate.subject)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(self._identifier(), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
            .sign(self.key, hashes.SHA256())
        )
        _write_certificate(file, certificate)
        until = f"valid until {certificate.not_valid_after_utc:%Y-%m-%d}"
        if before is None:
            note(f"Wrote {file} and {key_file}, {until}.")
            return
        note(f"Renewed {file}, {until}.")
        if dropped := sorted(_purposes(before) - _purposes(certificate)):
            note(f"Warning: it is no longer valid for {', '.join(dropped)}.")

    def _identifier(self) -> x509.AuthorityKeyIdentifier:
        # It must repeat the CA's own identifier, which other tools derive in other ways.
        for extension in self.certificate.extensions:
            if isinstance(own := extension.value, x509.SubjectKeyIdentifier):
                return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own)
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())


def _begin(title: str, key: Key, lifetime: timedelta) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(_common_name(title))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _BACKDATED)
        .not_valid_after(now + lifetime)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _common_name(title: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, title[:_COMMON_NAME_LENGTH])])


def _purposes(certificate: x509.Certificate) -> set[str]:
    """Return the names of a certificate, and whether it is for clients, in words for the user."""
    purposes: set[str] = set()
    for extension in certificate.extensions:
        match extension.value:
            case x509.SubjectAlternativeName() as names:
                purposes.update(str(name.value) for name in names)
            case x509.ExtendedKeyUsage() as uses if ExtendedKeyUsageOID.CLIENT_AUTH in uses:
                purposes.add("clients (--client)")
    return purposes


def _create_key(path: Path) -> Key:
    key = ec.generate_private_key(ec.SECP256R1())
    pem = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    write_whole(path, pem.decode(), replace=False)
    return key


def _write_certificate(path: Path, certificate: x509.Certificate) -> None:
    write_whole(path, certificate.public_bytes(serialization.Encoding.PEM).decode(), mode=0o644)


def _read_key(path: Path) -> Key:
    def load(pem: bytes) -> Key:
        if not isinstance(key := serialization.load_pem_private_key(pem, None), Key):
            raise TypeError
        return key

    return _read(path, load, "EC or RSA key in PEM without a passphrase")


def _read_certificates(path: Path) -> list[x509.Certificate]:
    return _read(path, x509.load_pem_x509_certificates, "certificate in PEM")


def _read[Content](path: Path, load: Callable[[bytes], Content], expected: str) -> Content:
    try:
        return load(read_file(path, _FILE_BYTES))
    except OSError as error:
        raise UserError(f"Cannot read {path}: {error.strerror}.") from error
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise UserError(
            f"The file {path} has no {expected}; move it away, or run this in another directory."
        ) from error
