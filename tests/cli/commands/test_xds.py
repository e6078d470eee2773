"""`gossamer xds bootstrap`; tests/interop gives its output to the real clients."""

import json
from pathlib import Path

import pytest
from real.command_line import gossamer


@pytest.mark.extras
def test_envoy_checks_the_names_of_its_peers(tmp_path: Path) -> None:
    """By itself it would accept each certificate of the authority, also that of another client."""
    from samples.certificates import certificate_for

    ca = str(certificate_for("authority", tmp_path))
    peers = ("--peer", "peer.example:1", "--peer", "[0:0::1]:1")
    found = json.loads(gossamer("xds", "bootstrap", "envoy", *peers, "--cacert", ca).out)
    socket = found["static_resources"]["clusters"][0]["transport_socket"]
    assert socket["typed_config"]["common_tls_context"]["validation_context"] == {
        "trusted_ca": {"filename": ca},
        "match_typed_subject_alt_names": [
            {"san_type": "DNS", "matcher": {"exact": "peer.example"}},
            {"san_type": "IP_ADDRESS", "matcher": {"exact": "::1"}},
        ],
    }


@pytest.mark.parametrize(
    ("flags", "said"),
    [
        (("--namespace", "a/b"), "--namespace must not contain '/'"),
        (("--cacert", "missing.pem"), "missing.pem"),
        (("--key", "key.pem"), "--key needs --cert"),
    ],
)
def test_what_cannot_work_is_refused(flags: tuple[str, ...], said: str) -> None:
    refused = gossamer("xds", "bootstrap", "grpc", *flags)
    assert refused.code == 2
    assert said in refused.err


def test_envoy_prefers_ipv4_for_the_name_of_a_peer() -> None:
    """Else it tries only `::1` for `localhost`, where no peer listens."""
    found = json.loads(gossamer("xds", "bootstrap", "envoy", "--peer", "localhost:1").out)
    assert found["static_resources"]["clusters"][0]["dns_lookup_family"] == "V4_PREFERRED"


def test_envoy_delays_a_close_for_its_own_requests_but_not_for_a_program():
    """The delay costs a slow program data; without it, Envoy sometimes loses an early response."""
    found = json.loads(gossamer("xds", "bootstrap", "envoy").out)
    delays = {
        listener["name"]: {
            chain["filters"][-1]["typed_config"]["delayed_close_timeout"]
            for chain in listener["filter_chains"]
        }
        for listener in found["static_resources"]["listeners"]
    }
    assert (delays["outbound"], delays["gossamer//outbound"]) == ({"0s"}, {"1s"})
