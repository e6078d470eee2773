"""Which members share a row; `test_server_rows.py` has whole servers."""

from operator import itemgetter

import pytest

from gossamer.cli.common.overview import Overview


def rows(*members):
    """Return the rows of members such as `1 keeper alive`, where 1 is the server."""
    found, servers = [], {}
    for number, member in enumerate(members):
        server, role, status = member.split()
        found.append({"name": f"m{number}", "status": status, "instances": 1})
        servers[f"m{number}"] = {"id": server, "name": "web", "service": "shop", "role": role}
    return Overview(servers=servers).rows(found, itemgetter("status"))


@pytest.mark.parametrize(
    ("members", "labels"),
    [
        (["1 worker alive", "1 worker alive", "1 keeper alive"], ["web (shop, 2 workers)"]),
        (["1 worker alive", "1 worker dead", "1 keeper alive"], ["web (shop, 1 worker)", "m1"]),
        (["1 worker alive", "2 worker alive"], ["m0", "m1"]),
        (["1 keeper left", "1 keeper left"], ["m0", "m1"]),
    ],
)
def test_workers_of_one_server_and_status_share_a_row(members, labels):
    assert [row["label"] for row in rows(*members)] == labels


def test_that_row_is_the_keepers_with_the_instances_of_all():
    [row] = rows("1 worker alive", "1 keeper alive")
    assert (row["name"], row["instances"]) == ("m1", 2)
