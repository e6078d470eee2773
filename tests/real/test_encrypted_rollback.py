"""An encrypted mesh stays whole while its members change between this release and the last."""

import pytest
from real.command_line import gossamer
from real.ports import free_address
from real.processes import GOSSAMER, eventually, peers_in
from releases.versions import earlier_version

pytestmark = [pytest.mark.processes, pytest.mark.long]

LIMIT = 90


def test_members_roll_back_under_their_names_and_addresses(tmp_path):
    """The first one has no seed and no disk, so the others must find it."""
    key_file, earlier = str(tmp_path / "mesh.key"), earlier_version(tmp_path / "earlier")
    gossamer("keygen", key_file)
    addresses, peers = {name: free_address() for name in "abc"}, {}

    def restart(name, program, service):
        if name in peers:
            peers[name].kill()
        seeds = [] if name == "a" else ["--join", addresses["a"]]
        flags = "--key-file", key_file, *seeds
        peers[name] = starter.start(name, *flags, bind=addresses[name], program=program)
        peers[name].register(service, name, port=80)
        for peer in peers.values():
            eventually(lambda peer=peer: peer.lookup(service) == {name}, LIMIT)
            eventually(lambda peer=peer: len(peer.members("alive")) == len(peers), LIMIT)
        # This asks every member by a datagram.
        for peer in peers.values():
            eventually(lambda peer=peer: gossamer("reachability", http=peer.http).code == 0, LIMIT)

    with peers_in(tmp_path) as starter:
        for name in addresses:
            restart(name, GOSSAMER, f"new-{name}")
        restart("a", earlier, "old-a")
        restart("b", earlier, "old-b")
        restart("a", GOSSAMER, "again-a")
