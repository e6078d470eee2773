"""A set of peers behind one name, which Kubernetes starts and replaces."""

from pathlib import Path

import pytest
from real.command_line import gossamer
from real.lab import Host, NetworkLab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere
from samples.deployed import manifests, peer_container

pytestmark = [*needs_namespaces(), pytest.mark.long]


@outside_ci
def test_an_ordered_set_starts_and_is_replaced_peer_by_peer(
    lab: NetworkLab, tmp_path: Path
) -> None:
    """Each peer starts when the previous one is ready, as in the manifest; no instance is lost."""
    key = tmp_path / "mesh.key"
    assert gossamer("keygen", str(key)).code == 0
    _run, *arguments = peer_container(manifests()["StatefulSet/gossamer"])["args"]
    pods = [lab.host(hostname=f"gossamer-{number}") for number in range(3)]
    running: dict[Host, LabPeer] = {}

    def start(pod: Host) -> None:
        # The headless service also lists pods that are not ready.
        lab.dns.set("gossamer", *(each.address for each in (*running, pod)))
        places = {"/etc/gossamer/mesh.key": key, "/var/lib/gossamer": pod.directory / "data"}
        flags = list(arguments)
        for place, here in places.items():
            flags = [flag.replace(place, str(here)) for flag in flags]
        running[pod] = pod.peer("", *flags, "--bootstrap-wait", "3")
        eventually(lambda: running[pod].gossamer("ready").code == 0, 60)

    for pod in pods:
        pod.use_dns()
        start(pod)
    everywhere(list(running.values()), lambda peer: peer.is_calm(3), 60)
    running[pods[0]].register("orders", "orders-1", ttl=300)
    everywhere(list(running.values()), lambda peer: peer.lookup("orders") == {"orders-1"}, 30)

    for pod in reversed(pods):
        running.pop(pod).stop()
        pod.change_address()
        for peer in running.values():
            assert peer.lookup("orders") == {"orders-1"}
        start(pod)
        everywhere(list(running.values()), lambda peer: peer.is_calm(3), 60)
        assert running[pod].lookup("orders") == {"orders-1"}
