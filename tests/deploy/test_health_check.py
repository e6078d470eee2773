"""The image's health check has the result of `gossamer ready`, and rarely needs that command."""

import shlex
import shutil
import subprocess

import pytest
from real.command_line import LIMIT
from real.ports import free_address
from real.processes import GOSSAMER, peers_in
from samples.certificates import certificate_for
from samples.deployed import health_check

pytestmark = pytest.mark.processes


class Image:
    """A directory that is the whole PATH; its `gossamer` leaves a trace."""

    def __init__(self, directory):
        self.programs, self._trace = directory / "bin", directory / "trace"
        self.programs.mkdir()
        for shell in ("sh", "bash"):
            (self.programs / shell).symlink_to(shutil.which(shell))
        command = self.programs / "gossamer"
        command.write_text(f'#!/bin/sh\n: > {self._trace}\nexec {shlex.join(GOSSAMER)} "$@"\n')
        command.chmod(0o755)
        self.output = ""

    def check(self, **variables):
        """Return the exit code of the health check, and whether it started Python."""
        self._trace.unlink(missing_ok=True)
        environment = {f"GOSSAMER_{name.upper()}": str(value) for name, value in variables.items()}
        done = subprocess.run(
            health_check(),
            env={"PATH": str(self.programs), **environment},
            check=False,
            capture_output=True,
            text=True,
            timeout=LIMIT,
        )
        self.output = done.stdout
        return done.returncode, self._trace.exists()


def test_the_check_follows_the_peer_without_starting_python(tmp_path):
    image = Image(tmp_path)
    with peers_in(tmp_path) as peers:
        first = peers.start("first")
        assert image.check(http=first.http) == (0, False)
        assert image.check(http=f"http://{first.http}", probes="off") == (0, False)
        alone = peers.start("alone", "--join", first.gossip, "--cluster", "other")
        assert image.check(http=alone.http) == (1, False)
        assert image.output.startswith("{")
        assert "not-joined" in image.output

        (image.programs / "bash").unlink()
        assert image.check(http=first.http) == (0, True)


def test_the_check_finds_the_address_that_the_peer_binds(tmp_path):
    image = Image(tmp_path)
    with peers_in(tmp_path) as peers:
        address = peers.start("first").http
        port = address.rpartition(":")[2]
        for bound in (address, f"0.0.0.0:{port}", f"[::]:1, 0.0.0.0:{port}", f"localhost:{port}"):
            assert image.check(http_bind=bound) == (0, False), bound
        assert image.check(http_bind="127.0.0.1:1", http=address) == (0, False)

        (image.programs / "bash").unlink()
        assert image.check(http_bind=address) == (0, True)


def test_with_tls_the_check_uses_loopback_the_probes_or_the_command(tmp_path):
    image, probes = Image(tmp_path), free_address()
    certificate = certificate_for("127.0.0.1", tmp_path)
    certificate.chmod(0o600)
    tls = (f"--http-cert={certificate}", f"--http-key={certificate}")
    with peers_in(tmp_path) as peers:
        peer = peers.start("first", f"--probes={probes}", *tls)
        client = {"http": f"https://{peer.http.removeprefix('https://')}", "cacert": certificate}
        assert image.check(http_bind=peer.http.removeprefix("https://")) == (0, False)
        assert image.check(**client) == (0, True)
        assert image.check(**client, probes=f"{probes},[::1]:1") == (0, False)
        peer.kill()
        code, _ = image.check(**client, probes=probes)
        assert code != 0
