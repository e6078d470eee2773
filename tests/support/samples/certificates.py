"""Certificates for tests: self-signed, or signed by a cluster's authority."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec


class Identity(NamedTuple):
    """A certificate and its key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @property
    def public(self) -> bytes:
        """The certificate alone, as PEM."""
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def pem(self) -> bytes:
        """The key and the certificate."""
        form = serialization.PrivateFormat.PKCS8
        hidden = serialization.NoEncryption()
        return self.key.private_bytes(serialization.Encoding.PEM, form, hidden) + self.public


def certificate_for(name: str, directory: Path) -> Path:
    """Return a file with a certificate for a host name or an address, and its key."""
    path = directory / f"{name}.pem"
    path.write_bytes(identity(name).pem)
    return path


def identity(name: str, issuer: Identity | None = None, seconds: float = 86_400) -> Identity:
    """Return a new identity for a host name or an address; without an issuer it is self-signed."""
    try:
        told: x509.GeneralName = x509.IPAddress(ip_address(name))
    except ValueError:
        told = x509.UniformResourceIdentifier(name) if "://" in name else x509.DNSName(name)
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now = datetime.now(UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject if issuer is None else issuer.certificate.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(seconds=seconds))
        .add_extension(x509.SubjectAlternativeName([told]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key if issuer is None else issuer.key, hashes.SHA256())
    )
    return Identity(certificate, key)
