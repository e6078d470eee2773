"""The story on three nodes: a node's end costs only its own pods.

Each node has a seed, a caller, and a pod of each service:

    orders     is a labelled Service
    payments   is the guide's application with an embedded peer
    invoices   is the guide's attached application
    stock      registers once at `gossamer-central`, with Consul's own command
"""

import json
import os
import re
import subprocess
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from threading import Event

import yaml

from .images import APPLICATION, REPOSITORY
from .objects import apply, await_rollout, core_object, pod, pods
from .programs import PORT, REAPED_AFTER
from .shell import ROOT, Failure, gossamer, guide_block, kubectl, run, say, wait_for
from .story import CHART, Story

_SERVICES = ("orders", "payments", "invoices", "stock")
_VALUES = "tokenSecret=gossamer,nodes.consul.enabled=true,seeds.consul.enabled=true"
_FAULTS = {
    "a wrong key": {"secret": "wrong"},
    "a misspelled seed": {"GOSSAMER_JOIN": "gosamer:7940"},
    "a misspelled seed and a short wait": {
        "GOSSAMER_JOIN": "gosamer:7940",
        "GOSSAMER_BOOTSTRAP_WAIT": "1s",
    },
}
# While new owners try an instance's checks, it is only `warning`.
_BY_SEVERITY = ("passing", "warning", "critical")
# In seconds: the time of five probes.
_STALL_TIME = 10


class ThreeNodes(Story):
    """Rollouts, maintenance, and the removal and the loss of a node, with tokens."""

    NODES = 3
    STEPS = ("rollouts", "maintenance", "stalls", "removal", "loss")

    def _install(self, _steps):
        tokens = f"--file={self._key.with_name('tokens.toml')}"
        operator = gossamer("tokengen", tokens, "ops", "all").strip()
        client = gossamer("tokengen", tokens, "pods", "read", "register:invoices", "register:stock")
        os.environ.update(GOSSAMER_TOKEN=operator, CONSUL_HTTP_TOKEN=client.strip())
        self._store_secret()
        apply(core_object("Secret", "client", stringData={"token": client.strip()}))
        image = f"image.repository={REPOSITORY},image.tag=new"
        run("helm", "install", "gossamer", ROOT / CHART, f"--set={image},{_VALUES}")
        await_rollout()
        apply(_embedded(), _attached())
        for node in self._nodes:
            _populate(node)
        await_rollout()
        self._await_all_listed()

    def _rollouts(self):
        for workloads in (
            ["daemonset/gossamer-node"],
            ["statefulset/gossamer"],
            ["deployment/payments", "deployment/invoices", "deployment/gossamer-services"],
        ):
            with self._called(_callers(self._nodes), f"rollout of {', '.join(workloads)}"):
                kubectl("rollout", "restart", *workloads)
                await_rollout()
                self._await_all_listed()
        with self._called(_callers(self._nodes), "Consul clients deregister at the new seeds"):
            for node in self._nodes:
                self._replace_stock(node)

    def _replace_stock(self, node):
        stock_id = _stock_id(node)
        kubectl("delete", "pod", f"stock-{node.name}")
        # Its check would end it too, but only after REAPED_AFTER.
        _await_status(self._nodes, f"{stock_id} has deregistered", stock_id, None, 5)
        _populate(node)
        self._await_all_listed()

    def _maintenance(self):
        """Each seed begins an instance's maintenance, and the next one ends it."""
        stock_id = _stock_id(self._nodes[0])
        seeds = [_address("gossamer", node) for node in self._nodes]

        def switch(seed, option, status):
            run("consul", "maint", f"-http-addr={seed}:8500", f"-service={stock_id}", option)
            _await_status(self._nodes, f"maint {option} at {seed}", stock_id, status, 10)

        with self._called(_callers(self._nodes), "maintenance at each central peer"):
            for first, second in zip(seeds, [*seeds[1:], seeds[0]], strict=True):
                switch(first, "-enable", "critical")
                switch(second, "-disable", "passing")

    def _stalls(self):
        wrong = self._key.parent.with_name("wrong.key")
        gossamer("keygen", wrong)
        apply(core_object("Secret", "wrong", stringData={"mesh.key": wrong.read_text()}))
        apply(_with_workers())
        await_rollout()
        for title, fault in _FAULTS.items():
            with self._called(_callers(self._nodes), f"a rollout with {title} stalls"):
                self._expect_stall(title, _embedded(**fault), _with_workers(**fault))
        with self._called(_callers(self._nodes), "one with a misspelled peer stalls"):
            self._expect_stall("a misspelled peer", _attached("gosamer-http:8761"))
            kubectl("delete", "deployment/payments-workers")
            apply(_embedded(), _attached())
            await_rollout()
            self._await_all_listed()

    def _expect_stall(self, title, *deployments):
        """Apply Deployments; their new pods must serve, and fail the probe."""
        names = [deployment["metadata"]["name"] for deployment in deployments]
        selector = f"--selector=app in ({','.join(names)})"
        known, ready = _names(pods(selector)), _names(filter(_is_ready, pods(selector)))
        apply(*deployments)

        def are_refused():
            new = [pod for pod in pods(selector) if pod["metadata"]["name"] not in known]
            return len(new) >= len(names) and all(map(_serves_and_is_probed, new))

        wait_for(f"with {title}, the probes fail", are_refused, 120)
        time.sleep(_STALL_TIME)
        if (now_ready := _names(filter(_is_ready, pods(selector)))) != ready:
            self._violations.append(f"with {title}, {now_ready} are ready, and not {ready}")

    def _removal(self):
        """The guide's steps leave no alarm; then the node is added again."""
        *others, node = self._nodes
        with self._called(_callers(others), f"removal of {node.name}"):
            [peer] = _names(_pods_on(node, "gossamer-node"))
            # Some of the test's pods have no controller.
            kubectl("drain", node.name, "--ignore-daemonsets", "--force", "--timeout=2m")
            node.power_off()
            kubectl("delete", "node", node.name)
            wait_for("the alarm", lambda: all(_alarms(other) == 1 for other in others), 60)
            wait_for("its pods are gone", lambda: not pods(_on(node)), 120)
            with _forwarded_port():
                if peer not in (info := gossamer("info")):
                    self._violations.append(f"info does not name {peer}: {info}")
                gossamer("forget", peer)
            wait_for("the alarm's end", lambda: not any(map(_alarms, others)), 10)
        say(f"adding {node.name} again")
        node.power_on(self._nodes)
        _populate(node)
        kubectl("rollout", "restart", "deployment/payments", "deployment/invoices")
        await_rollout()
        self._await_all_listed()

    def _loss(self):
        lost, host = self._seed_with_foreign_instance()
        others = [node for node in self._nodes if node is not lost]
        lost_id, moved_id, moved = _stock_id(lost), _stock_id(host), _address("stock", host)

        await_status = partial(_await_status, others)
        say(f"loss of {lost.name}, whose seed has the instance of stock on {host.name}")
        with self._staying_listed(others):
            lost.power_off()
            wait_for("its peers are dead", lambda: all(_are_dead(lost, at) for at in others), 90)
            await_status("the lost pod fails its check", lost_id, "critical", 90)
        for response, status in ((500, "critical"), (200, "passing")):
            _request(f"http://{moved}:{PORT}/{response}", "PUT")
            await_status(f"the moved check is {status}", moved_id, status)
        say("its peers are forgotten")
        with self._staying_listed(others):
            kubectl("delete", "node", lost.name)
            with _forwarded_port(others[0]):
                gossamer("forget", "--dead")
            wait_for("the alarm's end", lambda: not any(map(_alarms, others)), 30)
            # Until now, the pod might have been healthy behind a partition.
            await_status("the lost pod's instance ends", lost_id, None, REAPED_AFTER + 30)
            wait_for("the lost pods are unlisted", lambda: not _listed_on(lost, others[0]), 120)
        with self._called(_callers(others), "the other nodes' calls work"):
            pass
        say("the moved instance ends after its pod is killed")
        _request(f"http://{moved}:{PORT}/kill", "PUT")
        killed_at = time.monotonic()
        await_status("the killed pod's instance ends", moved_id, None, REAPED_AFTER + 30)
        if (elapsed := time.monotonic() - killed_at) < REAPED_AFTER:
            self._violations.append(f"the killed pod's instance has ended after {elapsed:.0f} s")
        say(f"  after {elapsed:.0f} s")

    def _seed_with_foreign_instance(self):
        """Return a node whose seed owns another node's instance of `stock`, and that node."""
        seeds = {f"gossamer-{number}": node for number, node in enumerate(self._nodes)}
        for _ in range(10):
            owners = {
                instance["address"]: instance["owner"]
                for instance in _lookup("stock", self._nodes[0])
            }
            for host in self._nodes:
                node = seeds.get(owners[_address("stock", host)], host)
                if node is not host:
                    return node, host
            self._replace_stock(self._nodes[0])
        raise Failure("each pod of stock registers at the seed of its own node")

    def _await_all_listed(self):
        """Wait until each node's peer lists one pod of each service on each node, and no other."""

        def are_listed():
            for service in _SERVICES:
                expected = sorted(_address(service, node) for node in self._nodes)
                for node in self._nodes:
                    if (listed := _addresses(service, node)) != expected:
                        raise Failure(f"{node.name} lists {listed} for {service}, not {expected}")
            return True

        wait_for("all pods are listed", are_listed, 120)

    @contextmanager
    def _staying_listed(self, nodes):
        """During the block, the peers of these nodes must always list their pods."""
        kept = {service: {_address(service, node) for node in nodes} for service in _SERVICES}
        peers = [_address("gossamer-node", node) for node in nodes]
        ended = Event()

        def watch():
            while not ended.wait(0.5):
                for peer, service in ((peer, service) for peer in peers for service in kept):
                    listed = {instance["address"] for instance in _lookup_at(peer, service)}
                    if missing := kept[service] - listed:
                        when = time.strftime("%H:%M:%S")
                        self._violations.append(f"{when}: {peer} lacks {missing} of {service}")

        with ThreadPoolExecutor(1) as pool:
            watching = pool.submit(watch)
            try:
                yield
            finally:
                ended.set()
        watching.result()


def _populate(node):
    """Create those of a node's own pods that do not exist."""
    programs = {"orders": ["serve"], "stock": ["stock"], "caller": ["call", *_SERVICES]}
    for app, arguments in programs.items():
        if not _pods_on(node, app):
            apply(pod(f"{app}-{node.name}", *arguments, app=app, node=node.name))


def _callers(nodes):
    return [f"caller-{node.name}" for node in nodes]


# The guide's applications


def _deployment(name, replicas):
    """Return the guide's Deployment with its pods on different nodes, and their spec."""
    text = guide_block("kind: Deployment").replace("REGISTRY/payments", APPLICATION)
    deployment = yaml.safe_load(re.sub(r"(name|app): payments", rf"\1: {name}", text))
    deployment["spec"]["replicas"] = replicas
    spec = deployment["spec"]["template"]["spec"]
    spec["topologySpreadConstraints"] = [
        {
            "topologyKey": "kubernetes.io/hostname",
            "maxSkew": 1,
            "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": deployment["spec"]["selector"],
            "matchLabelKeys": ["pod-template-hash"],
        }
    ]
    return deployment, spec


def _embedded(name="payments", replicas=3, *options, secret="gossamer", **variables):
    deployment, spec = _deployment(name, replicas)
    [container], [volume] = spec["containers"], spec["volumes"]
    container["command"] += options
    volume["secret"]["secretName"] = secret
    for variable in container["env"]:
        variable["value"] = variables.get(variable["name"], variable["value"])
    return deployment


def _with_workers(**fault):
    return _embedded("payments-workers", 1, "--workers=2", **fault)


def _attached(peer="gossamer-http:8761"):
    deployment, spec = _deployment("invoices", 3)
    [container] = spec["containers"]
    del spec["volumes"], container["volumeMounts"]
    container["command"] = [word.replace("payments", "invoices") for word in container["command"]]
    token = {"secretKeyRef": {"name": "client", "key": "token"}}
    container["env"] = [
        {"name": "GOSSAMER_HTTP", "value": peer},
        {"name": "GOSSAMER_TOKEN", "valueFrom": token},
    ]
    container["startupProbe"]["httpGet"] = {"path": "/listed", "port": 8000}
    return deployment


# What Kubernetes shows


def _on(node):
    return f"--field-selector=spec.nodeName={node.name}"


def _pods_on(node, app):
    return pods(f"--selector=app={app}", _on(node))


def _address(app, node):
    """Return the address of a node's one pod with this label, which must be ready."""
    found = _pods_on(node, app)
    if len(found) != 1 or not _is_ready(found[0]):
        raise Failure(f"{node.name} does not have one ready pod of {app}: {_names(found)}")
    return found[0]["status"]["podIP"]


def _names(found):
    return {pod["metadata"]["name"] for pod in found}


def _is_ready(found):
    return any(container["ready"] for container in found["status"].get("containerStatuses", ()))


def _serves_and_is_probed(found):
    name, [container] = found["metadata"]["name"], found["spec"]["containers"]
    workers = 2 if "--workers=2" in container["command"] else 1
    has_started = kubectl("logs", name).count("Application startup complete") == workers
    return has_started and "statuscode: 503" in kubectl("events", f"--for=pod/{name}")


@contextmanager
def _forwarded_port(node=None):
    """Let local commands reach the mesh as the guide says, or through a node's peer."""
    [target] = _names(_pods_on(node, "gossamer-node")) if node else ["service/gossamer-http"]
    command = ["kubectl", "port-forward", target, "8761"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as forwarding:
        try:
            gossamer("ready", "--wait=30s")
            yield
        finally:
            forwarding.terminate()


# What the peers show


def _request(url, method="GET"):
    """Return the body of a response; empty for a 404."""
    headers = {"Authorization": f"Bearer {os.environ['GOSSAMER_TOKEN']}"}
    request = urllib.request.Request(url, method=method, headers=headers)
    try:
        with urllib.request.urlopen(request, timeout=10) as response:
            return response.read().decode()
    except OSError as error:
        if isinstance(error, urllib.error.HTTPError) and error.code == 404:
            return ""
        raise Failure(f"{method} {url}: {error}") from None


def _lookup_at(peer, service):
    text = _request(f"http://{peer}:8761/v1/services/{service}")
    return json.loads(text)["instances"] if text else []


def _lookup(service, node):
    return _lookup_at(_address("gossamer-node", node), service)


def _addresses(service, node):
    return sorted(instance["address"] for instance in _lookup(service, node))


def _listed_on(lost, node):
    """Return the addresses of a lost node that another node's peer lists."""
    return [
        address
        for service in _SERVICES
        for address in _addresses(service, node)
        if lost.has(address)
    ]


def _are_dead(lost, node):
    """Return whether a node's peer knows no living member on a lost node."""
    members = json.loads(_request(f"http://{_address('gossamer-node', node)}:8761/v1/members"))
    living = (member for member in members["members"] if member["status"] in ("alive", "suspect"))
    return not any(lost.has(member["address"].partition(":")[0]) for member in living)


def _stock_id(node):
    return f"stock-{_address('stock', node)}"


def _stock(node):
    """Return the status of each instance of `stock` by id, as Consul clients of a seed see it."""
    text = _request(f"http://{_address('gossamer', node)}:8500/v1/health/service/stock")
    statuses = {}
    for entry in json.loads(text):
        results = (check["Status"] for check in entry["Checks"])
        statuses[entry["Service"]["ID"]] = max(results, key=_BY_SEVERITY.index)
    return statuses


def _await_status(nodes, what, stock_id, status, timeout=30):
    """Wait until the seeds of these nodes show a status; None means no instance."""
    wait_for(what, lambda: all(_stock(node).get(stock_id) == status for node in nodes), timeout)


def _alarms(node):
    """Return the number for which `GossamerMemberDead` fires, at a node's peer."""
    metrics = _request(f"http://{_address('gossamer-node', node)}:8762/metrics")
    return float(re.search(r"(?m)^gossamer_members_dead_unsettled\S* (\S+)", metrics)[1])
