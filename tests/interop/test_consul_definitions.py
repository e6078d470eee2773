"""Generated service definitions, in a file and in requests, at a peer and at a real agent."""

import json

import pytest
from real.ports import free_port
from real.processes import eventually
from samples.consul_definitions import agent_view, as_request, differences, generate_definitions
from vendors.consul_programs import address, agent_in, ask, needs_consul

pytestmark = needs_consul

# Consul itself reads these differently in a file and in a request.
UNEVEN = [
    {"name": "weights", "weights": {"passing": 5}, "checks": []},
    {"name": "both", "check": {"name": "a", "ttl": "1h"}, "checks": [{"name": "b", "ttl": "1h"}]},
]
ADDED_CHECKS = [
    {"name": "by name", "service_id": "both", "ttl": "1h"},
    {"name": "by id", "id": "added", "service_id": "weights", "ttl": "1h", "status": "passing"},
]


def view_of(front):
    services, checks = (
        ask(front, "GET", f"/v1/agent/{kind}").json for kind in ("services", "checks")
    )
    for check_id in checks.keys() & {"by name", "added"}:
        checks[check_id]["Type"] = checks[check_id]["Type"] or "ttl"  # Consul 1.7 omits it here
    return agent_view(services, checks)


@pytest.mark.parametrize("source", ["file", "request"])
def test_a_definition_means_what_it_means_to_an_agent(peers, tmp_path, source):
    definitions = [*generate_definitions(7, 100, free_port()), *UNEVEN]
    (files := tmp_path / "services").mkdir()
    if source == "file":
        (files / "a.json").write_text(json.dumps({"services": definitions, "checks": ADDED_CHECKS}))
    peer = peers.start("mesh", "--consul", "127.0.0.1:0", "--services-dir", str(files))
    front = address(peer, "consul")
    with agent_in(tmp_path, f"-config-dir={files}") as agent:
        for definition in definitions if source == "request" else ():
            for server in (agent.http, front):
                body = json.dumps(as_request(definition))
                response = ask(server, "PUT", "/v1/agent/service/register", body)
                assert response.status == 200, response
        expected = view_of(agent.http)
        assert len(expected) > 3 * len(definitions)
        eventually(lambda: len(view_of(front)) >= len(expected), 30)
        assert differences(view_of(front), expected) == []
