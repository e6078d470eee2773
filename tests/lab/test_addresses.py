"""Addresses: hosts that get a new one, NAT, hosts files, IP versions."""

import re
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import pytest
from real.lab import NEIGHBOR_PORT, PORT, NetworkLab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere, throughout

pytestmark = [*needs_namespaces(), pytest.mark.long]

SERVICE_PORT = 8000


@pytest.fixture(params=["alone", pytest.param("with-neighbors", marks=outside_ci)])
def lab(lab: NetworkLab, request: pytest.FixtureRequest) -> NetworkLab:
    """Run each test with one and with two peers on a host, since those reach any address of it."""
    lab.has_neighbors = request.param == "with-neighbors"
    return lab


def assert_calls_arrive(caller: LabPeer, peer: LabPeer) -> None:
    """Wait until the caller's host reaches an instance of each peer on the host of `peer`."""
    owners = [owner for owner in (peer, peer.host.neighbor) if owner is not None]
    listen = partial(
        socket.create_server, ("::", SERVICE_PORT), family=socket.AF_INET6, dualstack_ipv6=True
    )

    def call_arrives(owner: LabPeer) -> bool:
        status, instance = caller.ask("GET", f"/v1/services/called/instances/{owner.name}")
        if status == 200:
            connect = partial(socket.create_connection, (instance["address"], SERVICE_PORT), 1)
            with suppress(OSError), caller.host.call(connect):
                return True
        return False

    with peer.host.call(listen):
        for owner in owners:
            owner.register("called", owner.name, port=SERVICE_PORT)
        everywhere(owners, call_arrives, 30)


def shows(name: str, address: str) -> Callable[[LabPeer], bool]:
    """Return a check whether a peer lists a member as alive at an address."""

    def check(peer: LabPeer) -> bool:
        member = peer.member(name)
        return (member.get("status"), member.get("address")) == ("alive", address)

    return check


def changes(peer: LabPeer, name: str, seconds: float) -> list[str]:
    """Return the successive statuses that a peer shows for a member."""
    seen: list[str] = []
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        status = str(peer.member(name).get("status"))
        if seen[-1:] != [status]:
            seen.append(status)
        time.sleep(0.05)
    return seen


# A running host gets another address


@pytest.mark.parametrize(
    ("who", "elsewhere"),
    [
        pytest.param(0, False, id="the-seed-in-its-network"),
        pytest.param(2, True, id="a-joiner-in-another-network"),
        pytest.param(0, True, id="the-seed-in-another-network"),
        pytest.param(2, False, id="a-joiner-in-its-network"),
    ],
)
@outside_ci
def test_a_new_address_is_known_everywhere_within_seconds(
    lab: NetworkLab, who: int, elsewhere: bool
) -> None:
    """No member is declared dead, and instances without an address of their own move too."""
    peers = lab.mesh(4)
    mover, others = peers[who], [peer for peer in peers if peer is not peers[who]]
    host = mover.host
    mover.register("orders", "moves")
    mover.register("orders", "stays", address="10.0.99.1")
    everywhere(peers, lambda peer: len(peer.lookup("orders")) == 2, 10)

    address = host.change_address(lab.network() if elsewhere else None)

    def moved(peer: LabPeer) -> bool:
        assert not peer.members("dead", "left")
        found = peer.ask("GET", "/v1/services/orders")[1]["instances"]
        addresses = {instance["id"]: instance["address"] for instance in found}
        return (
            shows(mover.name, f"{address}:{PORT}")(peer)
            and addresses == {"moves": address, "stays": "10.0.99.1"}
            and peer.is_calm(4)
        )

    everywhere(peers, moved, 15)
    incarnation = mover.info()["incarnation"]
    throughout(lambda: all(map(moved, peers)), 8)
    assert mover.info()["incarnation"] == incarnation
    assert len(mover.logged(re.escape(address))) >= 1
    others[0].register("payments", "new")
    eventually(lambda: mover.lookup("payments") == {"new"}, 3)
    assert_calls_arrive(others[0], mover)


@outside_ci
def test_one_more_interface_moves_nobody(lab: NetworkLab) -> None:
    """If a tunnel or a container bridge appears and goes, the peer keeps its address."""
    peers = lab.mesh(3)
    mover = peers[1]
    address = mover.gossip
    other = lab.plug(mover.host)
    throughout(lambda: all(shows(mover.name, address)(peer) for peer in peers), 5)
    other.set_addresses()
    other.set_carrier(False)
    throughout(lambda: all(shows(mover.name, address)(peer) for peer in peers), 5)
    assert all(peer.is_calm(3) for peer in peers)
    assert_calls_arrive(peers[0], mover)


@outside_ci
def test_a_whole_mesh_may_get_new_addresses_at_once(lab: NetworkLab) -> None:
    """Peers that know no new address find each other through the names of their seeds."""
    hosts = lab.hosts(3)
    lab.dns.set("mesh.example", *(host.address for host in hosts))
    for host in hosts:
        host.use_dns()
    peers = [
        host.peer(f"peer{number}", "--join", f"mesh.example:{PORT}")
        for number, host in enumerate(hosts)
    ]
    everywhere(peers, lambda peer: peer.is_calm(3), 60)
    lab.dns.set("mesh.example", *(host.change_address() for host in hosts))
    # Peers that lost all others resolve their seeds' names every 30 s.
    for peer, host in zip(peers, hosts, strict=True):
        everywhere(peers, shows(peer.name, host.seed), 90)
    everywhere(peers, lambda peer: peer.is_calm(3), 30)
    assert_calls_arrive(peers[0], peers[1])


@outside_ci
def test_a_given_address_that_is_gone_is_named(lab: NetworkLab) -> None:
    """With `--advertise` the peer keeps the address, logs both, and reports `degraded`."""
    seed, host = lab.hosts(2)
    first = seed.peer("first")
    old = host.address
    peer = host.peer("moved", "--advertise", f"{old}:{PORT}", "--join", seed.seed)
    everywhere([first, peer], lambda each: each.is_calm(2), 30)
    new = host.change_address()
    eventually(lambda: "unreachable" in peer.reasons(), 60)
    assert old in peer.reasons()["unreachable"]
    assert any(old in line and new in line for line in peer.logged("advertise"))


@outside_ci
def test_a_host_may_be_without_any_address_for_a_while(lab: NetworkLab) -> None:
    """If the old lease ends before the new one begins, the new address spreads immediately."""
    peers = lab.mesh(3)
    interface = peers[2].host.interfaces[0]
    interface.set_addresses()
    time.sleep(4)
    address, _ = interface.network.next_addresses()
    interface.set_addresses(address)
    everywhere(peers, shows("peer3", f"{address}:{PORT}"), 10)
    everywhere(peers, lambda peer: peer.is_calm(3), 30)
    assert_calls_arrive(peers[0], peers[2])


@outside_ci
def test_a_peer_may_start_before_its_network(lab: NetworkLab) -> None:
    """The peer serves, logs the missing address, and joins as soon as its host has one."""
    seed, host = lab.hosts(2)
    first = seed.peer("first")
    interface = host.interfaces[0]
    addresses = interface.addresses
    interface.set_addresses()
    early = host.peer("early", "--join", seed.seed)
    if not lab.has_neighbors:  # which have joined each other
        assert "not-joined" in early.reasons()
    assert early.logged("this host has no address that others reach")
    interface.set_addresses(*addresses)
    everywhere([first, early], shows("early", f"{addresses[0]}:{PORT}"), 10)
    assert_calls_arrive(first, early)


@outside_ci
def test_two_hosts_may_swap_their_addresses(lab: NetworkLab) -> None:
    """Each member is listed at the other's former address, and no member is declared dead."""
    network = lab.network()
    hosts = lab.hosts(4, network)
    peers = [hosts[0].peer("a")]
    peers += [
        host.peer(name, "--join", hosts[0].seed)
        for host, name in zip(hosts[1:], "bcd", strict=True)
    ]
    everywhere(peers, lambda peer: peer.is_calm(4), 30)
    one, other = hosts[1].interfaces[0], hosts[2].interfaces[0]
    first, second = one.addresses, other.addresses
    one.set_addresses()
    other.set_addresses(*first)
    one.set_addresses(*second)
    everywhere(peers, shows("b", f"{second[0]}:{PORT}"), 10)
    everywhere(peers, shows("c", f"{first[0]}:{PORT}"), 10)
    everywhere(peers, lambda peer: peer.is_calm(4), 30)
    assert_calls_arrive(peers[1], peers[2])


# Which address a peer advertises


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ((), ()),
        (("--bind", "127.0.0.1:7940"), ()),
        pytest.param((), ("--bind", "127.0.0.1:7941")),
        pytest.param(("--bind", "0.0.0.0:7940"), ("--bind", "127.0.0.1:7941")),
    ],
)
@outside_ci
@pytest.mark.parametrize("lab", ["alone"], indirect=True)  # it starts the neighbors itself
def test_peers_of_one_host_meet_whatever_they_are_bound_to(
    lab: NetworkLab, first: tuple[str, ...], second: tuple[str, ...]
) -> None:
    """Without `--bind`, a peer uses loopback if the other peer on its host does.

    The order of their starts does not matter.
    """
    host = lab.host()
    one = host.peer("one", *first)
    two = host.peer("two", "--join", "127.0.0.1:7940", *second)
    three = host.peer("three", "--join", "127.0.0.1:7940")
    everywhere([one, two, three], lambda peer: peer.is_calm(3), 20)


@pytest.mark.parametrize("who", ["the first", "a joiner"])
@outside_ci
def test_a_hosts_file_that_gives_the_own_name_loopback_does_no_harm(
    lab: NetworkLab, who: str
) -> None:
    """Debian maps the host's own name to 127.0.1.1; a peer advertises an interface's address."""
    debian, other = lab.host(hostname="web-1"), lab.host()
    debian.set_names({"web-1": "127.0.1.1"})
    if who == "the first":
        one = debian.peer("web", "--join", f"web-1:{PORT}")
        two = other.peer("other", "--join", debian.seed)
    else:
        two = other.peer("other")
        one = debian.peer("web", "--join", f"web-1:{PORT}", "--join", other.seed)
    everywhere([one, two], shows("web", debian.seed), 30)
    everywhere([one, two], lambda peer: peer.is_calm(2), 5)  # the join may not be complete
    throughout(lambda: one.is_calm(2) and two.is_calm(2), 5)
    assert_calls_arrive(two, one)


@pytest.mark.parametrize("ipv6", [pytest.param(False, id="ipv4"), pytest.param(True, id="ipv6")])
@outside_ci
def test_a_host_without_a_default_route_tells_the_address_of_its_interface(
    lab: NetworkLab, ipv6: bool
) -> None:
    """In an internal container network, the first peer has neither a seed nor a default route."""
    network = lab.network()
    hosts = [lab.host(network=network, ipv4=not ipv6, ipv6=ipv6, gateway=False) for _ in range(3)]
    bind = ["--bind", f"[::]:{PORT}"] if ipv6 else []
    first = hosts[0].peer("first", *bind)
    peers = [first]
    peers += [host.peer(host.name, "--join", hosts[0].seed, *bind) for host in hosts[1:]]
    everywhere(peers, shows("first", hosts[0].seed), 30)
    throughout(lambda: all(peer.is_calm(3) for peer in peers), 5)
    assert_calls_arrive(peers[1], first)


@outside_ci
def test_who_claims_loopback_is_let_in_by_no_other_host(lab: NetworkLab) -> None:
    """No other host accepts its updates, and both sides log the reason."""
    one, two, three = lab.hosts(3)
    claims = one.peer("claims", "--advertise", f"127.0.0.1:{PORT}")
    honest = two.peer("honest", "--join", one.seed)
    third = three.peer("third", "--join", two.seed)
    everywhere([honest, third], lambda peer: len(peer.members("alive")) == 2, 30)
    throughout(lambda: not honest.member("claims") and not third.member("claims"), 5)
    for peer in (claims, honest):
        eventually(lambda peer=peer: peer.logged(r"loopback"), 30)  # type: ignore[misc]
    assert_calls_arrive(third, honest)


@outside_ci
def test_peers_of_one_host_may_all_claim_loopback(lab: NetworkLab) -> None:
    """A mesh on one machine needs no network."""
    host = lab.host()
    first = host.peer("first", "--bind", "127.0.0.1:7940")
    flags = ("--bind", "127.0.0.1:0", "--join", first.gossip)
    peers = [first, host.peer("second", *flags), host.peer("third", *flags)]
    everywhere(peers, lambda peer: peer.is_calm(3), 30)


# Peers that no member reaches at their advertised address


@pytest.mark.parametrize("change_ports", [True, False])
@outside_ci
def test_a_peer_behind_nat_names_both_addresses_and_the_flag(
    lab: NetworkLab, change_ports: bool
) -> None:
    """The peer is degraded, its status at others is stable, and it suggests `--advertise`."""
    peers = lab.mesh(3)
    host = lab.host()
    public = lab.translate(host, change_ports=change_ports)
    private = host.address
    peer = host.peer("hidden", "--join", peers[0].gossip)
    eventually(lambda: "unreachable" in peer.reasons(), 60)
    told = peer.reasons()["unreachable"]
    assert private in told
    assert "--advertise" in peer.gossamer("info").out
    assert any(
        private in line and public in line and "--advertise" in line for line in peer.logged("")
    )
    assert len(changes(peers[2], "hidden", 15)) <= 3


@outside_ci
def test_a_forwarded_port_that_is_advertised_works(lab: NetworkLab) -> None:
    """A peer behind NAT is a normal member if it advertises its forwarded port."""
    peers = lab.mesh(3)
    host = lab.host()
    public = lab.translate(host, {port: port for port in (PORT, NEIGHBOR_PORT, SERVICE_PORT)})
    peer = host.peer("inner", "--join", peers[0].gossip, "--advertise", f"{public}:{PORT}")
    everywhere([*peers, peer], lambda each: each.is_calm(4), 30)
    throughout(lambda: all(each.is_calm(4) for each in [*peers, peer]), 6)
    assert_calls_arrive(peers[0], peer)


@outside_ci
def test_a_site_behind_nat_is_told_so_though_its_peers_reach_each_other(lab: NetworkLab) -> None:
    """Its peers report the address that others see, and their status at others is stable."""
    peers = lab.mesh(3)
    site = lab.hosts(3, lab.network())
    for host in site:
        lab.translate(host)
    hidden = [host.peer(host.name, "--join", peers[0].gossip) for host in site]
    everywhere(hidden, lambda peer: "unreachable" in peer.reasons(), 60)
    assert len(changes(peers[2], hidden[0].name, 30)) <= 2
    for peer in hidden:
        assert peer.info()["paths"] == {}
    hidden += [host.neighbor for host in site if host.neighbor]
    assert set(peers[0].info()["paths"]) == {peer.name for peer in hidden}


@pytest.mark.parametrize(
    "claim",
    ["nobody", "closed-port", "another-host"],
)
@outside_ci
def test_a_peer_that_is_reached_nowhere_is_told_so_and_damped(lab: NetworkLab, claim: str) -> None:
    """The peer is degraded and names the address; its instances do not come and go at others."""
    peers = lab.mesh(3)
    host = lab.host()
    advertised = {
        "nobody": "10.0.1.77:7940",
        "closed-port": f"{host.address}:7999",
        "another-host": f"{lab.host().address}:7940",
    }[claim]
    peer = host.peer("lost", "--join", peers[0].gossip, "--advertise", advertised)
    peer.register("orders", "lost-1")
    eventually(lambda: "unreachable" in peer.reasons(), 60)
    assert advertised in peer.reasons()["unreachable"]
    assert any("--advertise" in line for line in peer.logged(re.escape(advertised)))
    assert len(changes(peers[2], "lost", 15)) <= 3
    assert all(each.is_calm(3) or each.member("lost") for each in peers)


@outside_ci
def test_refutations_grow_ever_more_rare(lab: NetworkLab) -> None:
    """In two minutes other members see few changes, instead of forty in thirty seconds."""
    peers = lab.mesh(3)
    host = lab.host()
    host.peer("lost", "--join", peers[0].gossip, "--advertise", "10.0.1.77:7940")
    assert len(changes(peers[2], "lost", 120)) <= 10


# Values of --advertise


@pytest.mark.parametrize("form", ["name", "interface"])
@outside_ci
def test_advertise_takes_a_name_or_an_interface(lab: NetworkLab, form: str) -> None:
    """`interface:eth1` stands for the present address of this interface."""
    backbone = lab.network()
    one, two = lab.hosts(2)
    for host in (one, two):
        lab.plug(host, backbone)
    wanted = one.addresses[1]
    one.set_names({"web.example": wanted})
    given = {"name": f"web.example:{PORT}", "interface": "interface:eth1"}[form]
    first = one.peer("first", "--advertise", given)
    second = two.peer("second", "--join", f"{wanted}:{PORT}")
    everywhere([first, second], shows("first", f"{wanted}:{PORT}"), 30)
    assert_calls_arrive(second, first)


# Peers with both IP versions


@outside_ci
def test_one_socket_serves_both_families(lab: NetworkLab) -> None:
    """Without any flag, a peer with both IP versions is a member for peers with only one."""
    both, four, six = lab.host(ipv6=True), lab.host(), lab.host(ipv4=False, ipv6=True)
    first = both.peer("both")
    second = four.peer("four", "--join", f"{both.addresses[0]}:{PORT}")
    everywhere([first, second], lambda peer: peer.is_calm(2), 30)
    third = six.peer("six", "--join", f"[{both.addresses[1]}]:{PORT}")
    everywhere([first, third], lambda peer: "both" in peer.members("alive"), 30)
    eventually(lambda: set(first.members("alive")) == {"both", "four", "six"}, 30)
    assert_calls_arrive(second, first)


@outside_ci
def test_a_death_is_known_in_the_other_family_as_soon(lab: NetworkLab) -> None:
    """A peer with both versions detects the death, and needs no witness that has only the other."""
    both, four, six = lab.host(ipv6=True), lab.host(), lab.host(ipv4=False, ipv6=True)
    first = both.peer("both")
    second = four.peer("four", "--join", f"{both.addresses[0]}:{PORT}")
    third = six.peer("six", "--join", f"[{both.addresses[1]}]:{PORT}")
    everywhere([first, second, third], lambda peer: len(peer.members("alive")) == 3, 30)
    assert second.member("six")["path"] == "has only an IPv6 address, and this peer IPv4"
    if not lab.has_neighbors:  # with which the reason names either peer of that host
        assert second.reasons()["path"] == "six has only an IPv6 address, and this peer IPv4"
    third.kill()
    eventually(lambda: second.member("six")["status"] == "dead", 4)


@outside_ci
def test_a_wildcard_of_ipv6_next_to_ipv4_peers_is_healthy(lab: NetworkLab) -> None:
    """Packets from IPv4 peers have mapped addresses, which must not be reported as a fault."""
    both, four = lab.host(ipv6=True), lab.host()
    first = both.peer("both", "--bind", f"[::]:{PORT}")
    second = four.peer("four", "--join", f"{both.addresses[0]}:{PORT}")
    everywhere([first, second], lambda peer: peer.is_calm(2), 30)
    throughout(lambda: first.is_calm(2) and second.is_calm(2), 6)
    assert_calls_arrive(second, first)


def test_a_seed_of_the_other_family_is_named_for_what_it_is(lab: NetworkLab) -> None:
    """A host without IPv6 gets this reason, instead of a name that does not resolve."""
    six, four = lab.host(ipv4=False, ipv6=True), lab.host()
    six.peer("six", "--bind", f"[::]:{PORT}")
    four.set_names({"seed.example": six.address})
    peer = four.peer("four", "--bind", f"0.0.0.0:{PORT}", "--join", f"seed.example:{PORT}")
    eventually(lambda: peer.logged(r"seed\.example.*IPv6"), 30)
    assert not peer.logged("seed.example.* does not resolve")


@outside_ci
def test_a_link_local_seed_works_or_is_refused(lab: NetworkLab) -> None:
    """A link-local address has a zone, which is valid only on the host that names it."""
    network = lab.network()
    one, two = (lab.host(network=network, ipv6=True) for _ in range(2))
    first = one.peer("first", "--bind", f"[::]:{PORT}")
    said = one.run("ip", "-6", "-brief", "addr", "show", "eth0", "scope", "link").stdout
    link_local = re.search(r"fe80:[0-9a-f:]+", said)
    assert link_local
    seed = f"[{link_local[0]}%eth0]:{PORT}"
    second = two.peer("second", "--bind", f"[::]:{PORT}", "--join", seed, serves=False)
    eventually(lambda: second.process.poll() is not None or len(first.members("alive")) == 2, 30)
    if second.process.poll() is None:
        second.await_ready()
        everywhere([first, second], lambda peer: peer.is_calm(2), 30)
    else:
        code, log = second.ended()
        assert code == 2
        assert "link-local" in log


# Interfaces that appear, and addresses that move between hosts


@outside_ci
def test_a_peer_waits_for_the_interface_that_it_is_to_advertise(lab: NetworkLab) -> None:
    """A VPN often starts after the peer, which joins without waiting for it."""
    one, two = lab.hosts(2)
    second = two.peer("second")
    first = one.peer("first", "--advertise", "interface:eth1", "--join", two.seed)
    assert first.logged("no interface eth1, which --advertise names, only lo, eth0;")
    lab.plug(one)
    everywhere([first, second], shows("first", f"{one.addresses[1]}:{PORT}"), 30)
    assert_calls_arrive(second, first)


@pytest.mark.parametrize("device", ["eth0", "lo"])
@outside_ci
def test_a_virtual_address_can_be_the_seed(lab: NetworkLab, device: str) -> None:
    """The host that has the address does not take the seed for itself, and all join through it."""
    one, two = lab.hosts(2)
    virtual = "10.0.1.200"
    one.run("ip", "address", "add", f"{virtual}/32", "dev", device)
    first = one.peer("first", "--join", f"{virtual}:{PORT}")
    second = two.peer("second", "--join", f"{virtual}:{PORT}")
    everywhere([first, second], shows("first", f"{one.address}:{PORT}"), 30)
    assert_calls_arrive(second, first)
