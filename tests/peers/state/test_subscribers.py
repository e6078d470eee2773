"""The subscriptions that all parts of the state share."""

from gossamer.peers.state.subscribers import Subscribers


def test_closing_a_subscription_closes_the_linked_one_and_leaves_no_topic():
    local, remote, names = Subscribers(), Subscribers(), []
    linked = local.add("orders", names.append, int)
    with remote.add("orders", names.append, int, linked=linked):
        local.notify("orders", "local")
        remote.notify("orders", "remote")
        remote.notify("billing", "unrelated")
    assert names == ["local", "remote"]
    assert local.topics() == remote.topics() == []


def test_a_second_close_leaves_a_newer_subscription_open():
    subscribers, names = Subscribers(), []
    old = subscribers.add("orders", names.append, int)
    old.close()
    subscribers.add("orders", names.append, int)
    old.close()
    subscribers.notify("orders", "orders")
    assert names == ["orders"]
