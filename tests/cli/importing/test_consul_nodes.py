"""The requests with which the import hands the metadata of Consul's nodes to peers."""

import json
import shlex

import pytest

from gossamer.cli.importing._consul_nodes import advise_metadata
from gossamer.peers.inputs import Credentials, read_server

METADATA = {"rack": "r1", "owner": "Zoë's $team\n"}
NODES = [
    {"Node": "n1", "Address": "10.0.0.1", "Meta": {**METADATA, "consul-network-segment": ""}},
    {"Node": "n2", "Address": "10.0.0.2", "Meta": {"consul-version": "1.7.3"}},
    {"Node": "n3", "Address": "10.0.0.3", "Meta": None},
]


@pytest.mark.parametrize(
    ("listeners", "peer", "url"),
    [
        (["127.0.0.1:8500"], "127.0.0.1:7941", "http://127.0.0.1:8500"),
        (["0.0.0.0:8501"], "https://peer.internal:7941", "https://peer.internal:8501"),
        (["[::]:8501"], "[fd00::7]:7941", "http://[fd00::7]:8501"),
        ([], "127.0.0.1:7941", "http://127.0.0.1:8501"),
    ],
)
def test_each_node_with_metadata_of_its_own_gets_a_request(listeners, peer, url):
    _, request = advise_metadata(NODES, listeners, read_server(peer), Credentials())
    *words, body = shlex.split(request)
    assert words == ["curl", "-X", "PUT", f"{url}/v1/catalog/register", "-d"]
    assert json.loads(body) == {"Node": "n1", "Address": "10.0.0.1", "NodeMeta": METADATA}
    assert request.isprintable()


def test_nothing_is_said_without_such_a_node():
    assert not [*advise_metadata(NODES[1:], [], read_server("127.0.0.1:7941"), Credentials())]


@pytest.mark.parametrize(
    ("access", "options"),
    [
        (Credentials("secret"), '-H "X-Consul-Token: $GOSSAMER_TOKEN"'),
        (Credentials("secret", token_file="/a b"), "-H \"X-Consul-Token: $(cat '/a b')\""),
        (
            Credentials(None, "ca.pem", "my.pem", "my.key"),
            "--cacert ca.pem --cert my.pem --key my.key",
        ),
    ],
)
def test_a_request_has_the_credentials_but_shows_no_token(access, options):
    _, request = advise_metadata(NODES, [], read_server("127.0.0.1:7941"), access)
    assert options in request
    assert "secret" not in request
