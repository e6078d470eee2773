"""The files and the options of mutual TLS: what is refused, and what Envoy gets after a change."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click
import pytest
from cryptography.hazmat.primitives import serialization
from samples.certificates import identity
from samples.service_certificates import issue

from gossamer.cli.envoy.certificates import BadCertificate, Certificates, TlsFiles
from gossamer.cli.exec._envoy_check import TlsHealth
from gossamer.cli.exec._tls_options import read_verified, take_tls_options
from gossamer.peers.model import certificate_name
from gossamer.peers.runtime.health import CheckFailed

NAME = "orders.service.gossamer"
AUTHORITY, OTHER = identity("authority"), identity("other")
LOCKED = OTHER.key.private_bytes(
    serialization.Encoding.PEM,
    serialization.PrivateFormat.PKCS8,
    serialization.BestAvailableEncryption(b"secret"),
)


class Files:
    """The files of `orders`, and the folder of its Envoy."""

    def __init__(self, folder: Path) -> None:
        self.given, self.private = folder / "given", folder / "private"
        self.private.mkdir()
        issue(self.given, NAME, AUTHORITY)

    def open(self) -> Certificates:
        files = TlsFiles(*(self.given / each for each in ("cert", "key", "ca")))
        return Certificates(files, NAME, self.private)

    def in_envoy(self) -> tuple[str, str]:
        own, trusted = (
            json.loads((self.private / f"{each}.json").read_text())["resources"][0]
            for each in ("certificate", "authorities")
        )
        return (
            own["tls_certificate"]["certificate_chain"]["inline_string"],
            trusted["validation_context"]["trusted_ca"]["inline_string"],
        )

    def on_disk(self) -> tuple[str, str]:
        return (self.given / "cert").read_text(), (self.given / "ca").read_text()


@pytest.fixture
def files(tmp_path: Path) -> Files:
    return Files(tmp_path)


def settle(certificates: Certificates, days: int = 0) -> None:
    for _ in range(3):
        certificates.look(datetime.now(UTC) + timedelta(days=days))


@pytest.mark.parametrize(
    ("service", "name"),
    [
        ("orders", NAME),
        ("staging/orders", "orders.service.staging.ns.gossamer"),
        ("orders.service.staging.ns", "orders.service.staging.ns.service.gossamer"),
        ("bücher", "xn--bcher-kva.service.gossamer"),
        ("xn--bcher-kva", None),
        ("Orders", None),
        ("Staging/orders", None),
        ("a.service.b/c", None),
        ("*", None),
        ("a..b", None),
        ("x" * 64, None),
    ],
)
def test_no_two_services_have_one_name(service: str, name: str | None) -> None:
    assert certificate_name(service, "gossamer") == name


FAULTS = {
    "lacks DNS:orders.service.gossamer": lambda at: issue(at, "*.service.gossamer", AUTHORITY),
    "is not issued by --tls-ca": lambda at: issue(at, NAME, OTHER, AUTHORITY),
    "is not the key of": lambda at: (at / "key").write_bytes(OTHER.pem),
    "has a password": lambda at: (at / "key").write_bytes(LOCKED),
    "does not contain a PEM private key": lambda at: (at / "key").write_bytes(b""),
    "complete PEM certificates": lambda at: (at / "ca").write_bytes(
        AUTHORITY.public + OTHER.public[:99]
    ),
    "cannot be read": lambda at: (at / "cert").unlink(),
    "has more than": lambda at: (at / "ca").write_bytes(bytes(2**20 + 1)),
}


@pytest.mark.parametrize("words", FAULTS)
def test_bad_files_are_refused_at_the_start(files: Files, words: str) -> None:
    FAULTS[words](files.given)
    with pytest.raises(BadCertificate, match=words):
        files.open()


@pytest.mark.long
@pytest.mark.parametrize("words", FAULTS)
def test_bad_files_leave_the_last_good_ones(files: Files, words: str, caplog) -> None:
    certificates, good = files.open(), files.on_disk()
    FAULTS[words](files.given)
    settle(certificates)
    assert files.in_envoy() == good
    (line,) = caplog.messages
    assert words in line


@pytest.mark.parametrize(("days", "words"), [(2, "cert expired at"), (-2, "is not valid until")])
def test_a_certificate_is_used_only_in_its_time(files: Files, days, words, caplog) -> None:
    certificates, good = files.open(), files.on_disk()
    issue(files.given, NAME, AUTHORITY)
    settle(certificates, days)
    assert files.in_envoy() == good
    assert words in caplog.text
    settle(certificates)
    assert files.in_envoy() == files.on_disk()


def test_the_log_says_once_that_the_certificate_has_expired(files: Files, caplog) -> None:
    settle(files.open(), days=2)
    (line,) = caplog.messages
    assert "in use expired" in line


def test_a_swapped_link_is_followed(files: Files, tmp_path: Path) -> None:
    files.given.rename(tmp_path / "first")
    files.given.symlink_to("first")
    certificates = files.open()
    issue(tmp_path / "second", NAME, OTHER, AUTHORITY, OTHER)
    files.given.unlink()
    files.given.symlink_to("second")
    settle(certificates)
    assert files.in_envoy() == files.on_disk()


def test_a_bundle_that_is_being_written_is_not_used(files: Files) -> None:
    issue(files.given, NAME, AUTHORITY, AUTHORITY, OTHER)
    certificates, good = files.open(), files.on_disk()
    (files.given / "ca").write_bytes(AUTHORITY.public)
    certificates.look(datetime.now(UTC))
    assert files.in_envoy() == good


def options(**given):
    files = {"tls_cert": "c", "tls_key": "k", "tls_ca": "a", "tls": None, "allow": ()}
    return take_tls_options({"service": "orders", "namespace": "staging", **files, **given})


def test_callers_are_in_the_own_namespace_unless_they_name_one() -> None:
    found = options(allow=("web, testing/web", "/billing"))
    assert (found.service, found.mode) == ("staging/orders", "required")
    assert found.allowed == ["staging/web", "testing/web", "billing"]


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"tls_key": None}, "also needs --tls-key"),
        ({"tls_cert": None, "tls_key": None, "tls_ca": None, "allow": ("web",)}, "also needs"),
        ({"tls": "optional", "allow": ("web",)}, "--allow needs --tls required"),
        ({"allow": ("",)}, "empty name"),
    ],
)
def test_options_that_would_protect_nothing_are_refused(given, words: str) -> None:
    with pytest.raises(click.UsageError, match=words):
        options(**given)


@pytest.mark.parametrize("short", ["root", "intermediate"])
def test_the_earliest_expiry_in_the_chain_counts(files, caplog, monkeypatch, short):
    seconds = {"root": 86_400, "intermediate": 86_400, short: 600}
    root = identity("root", None, seconds["root"])
    intermediate = identity("intermediate", root, seconds["intermediate"])
    issue(files.given, NAME, intermediate, identity("unrelated", None, 60), root)
    with (files.given / "cert").open("ab") as chain:
        chain.write(intermediate.public)
    certificates = files.open()
    settle(certificates)
    (line,) = caplog.messages
    assert "expires at" in line
    assert line.endswith(f"renew CN={short}")
    monkeypatch.setattr(Certificates, "has_expired", True)
    with pytest.raises(CheckFailed, match=f"CN={short}"):
        TlsHealth(certificates, pytest.fail, is_required=True).check()


def test_a_spiffe_id_alone_is_refused_with_a_remedy(files):
    issue(files.given, "spiffe://example.org/web", AUTHORITY)
    with pytest.raises(
        BadCertificate, match=r"has URI:spiffe://example.org/web.*add this DNS name"
    ):
        files.open()


@pytest.mark.parametrize("option", ["pay", "pay=:{}/ca", "pay=a:{}/missing", "pay=a:{}/key"])
def test_a_wrong_verify_https_is_refused(files, option):
    with pytest.raises(click.UsageError, match="--verify-https"):
        read_verified([option.format(files.given)], None)
