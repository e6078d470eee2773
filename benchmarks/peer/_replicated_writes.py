"""The rows of `key_values` for writes that several processes must have."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.support.checkouts import Side
from benchmarks.support.http_load import Asked, ask, etcd_cluster, in_base64
from gossamer.cli.bench.peer_processes import PeerProcess

MESH_SIZES = (3, 8, 16)
ETCD_NODES = 3
ETCD_TXN = "/v3/kv/txn"
WRITES = 200
VALUE = "x" * 100
# In seconds: until the syncs of the joins, or the rumors of the previous row, have ended.
REST = 3.0

REPLICATED, DURABLE, CAS = "replicated", "replicated, durable", "compare-and-set"
QUERIES = {
    "one replica": "replicas=1",
    REPLICATED: "replicas=2",
    DURABLE: "replicas=2&durable=true",
    CAS: "cas=0",
}


def measure_meshes(side: Side, disk: Path | None) -> dict[str, float]:
    """Return the mean time of each kind of write, for each size of mesh."""
    figures: dict[str, float] = {}
    for size in MESH_SIZES:
        with _mesh(side, size, disk) as address:
            for kind, query in QUERIES.items():
                figures[_label(size, kind)] = _mean_ms(address, partial(_peer_put, query))
    return figures


def measure_etcd_cluster(program: str, disk: Path | None) -> dict[str, float]:
    """Return the same figures for etcd's leader, which makes each write durable."""
    with etcd_cluster(program, ETCD_NODES, disk) as nodes:
        address = next(node.url for node in nodes if _is_leader(node.url)).removeprefix("http://")
        return {
            _label(ETCD_NODES, DURABLE): _mean_ms(address, _etcd_put),
            _label(ETCD_NODES, CAS): _mean_ms(address, _etcd_create),
        }


def _label(size: int, kind: str) -> str:
    return f"{size} processes: {kind}, mean, ms"


def _mean_ms(address: str, write: Callable[[str], Asked]) -> float:
    """Write new keys one after another."""
    time.sleep(REST)
    with closing(HTTPConnection(address, timeout=30)) as connection:
        began = time.monotonic()
        for number in range(WRITES):
            request = write(f"{began}/{number}")
            connection.request(*request)
            response = connection.getresponse()
            body = response.read()
            is_refused = request.path == ETCD_TXN and not json.loads(body).get("succeeded")
            if response.status not in (200, 201) or is_refused:
                raise SystemExit(f"A write failed with {response.status}: {body.decode()}")
        return 1000 * (time.monotonic() - began) / WRITES


@contextmanager
def _mesh(side: Side, size: int, disk: Path | None) -> Iterator[str]:
    """Run peers with disks, and yield the HTTP address of the first."""
    peers: list[PeerProcess] = []
    with TemporaryDirectory(dir=disk) as directory, ExitStack() as stack:
        for number in range(size):
            peer = PeerProcess(
                f"p{number}",
                peers[0].address if peers else None,
                http="127.0.0.1:0",
                data_dir=Path(directory, str(number)),
                python=side.python,
                source=side.root / "src",
            )
            stack.callback(peer.end)
            peers.append(peer)
        for peer in peers:
            peer.ask("wait", members=size)
        assert peers[0].http is not None
        yield peers[0].http


def _peer_put(query: str, key: str) -> Asked:
    return Asked("PUT", f"/v1/kv/{key}?{query}", VALUE)


def _etcd_put(key: str) -> Asked:
    return Asked.of_etcd("/v3/kv/put", {"key": in_base64(key), "value": in_base64(VALUE)})


def _etcd_create(key: str) -> Asked:
    is_new = {"key": in_base64(key), "target": "CREATE", "create_revision": 0}
    put = {"request_put": json.loads(_etcd_put(key).body)}
    return Asked.of_etcd(ETCD_TXN, {"compare": [is_new], "success": [put]})


def _is_leader(url: str) -> bool:
    status = json.loads(ask(f"{url}/v3/maintenance/status", {}))
    return bool(status["leader"] == status["header"]["member_id"])
