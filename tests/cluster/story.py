"""What the stories share: the Secret, the seeds' volumes, the steps, and the verdict on calls."""

from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from . import programs
from .objects import apply, core_object
from .shell import Failure, gossamer, say, wait_for

CHART = "deploy/helm/gossamer"
_SEEDS = 3


class Story:
    """Runs steps, and collects their violations; a step is the method with its name."""

    NODES = 0
    STEPS = ()

    def __init__(self, cluster, images):
        self._nodes = cluster.nodes
        self._images = images
        self._key = cluster.scratch / "secret/mesh.key"
        self._volumes = [cluster.scratch / f"volumes/{number}" for number in range(_SEEDS)]
        self._violations = []

    def run(self, steps):
        """Install the chart, run these steps, and raise `Failure` if a promise was broken."""
        say("installing")
        self._prepare()
        self._install(steps)
        try:
            for step in self.STEPS:
                if step in steps:
                    getattr(self, f"_{step.replace('-', '_')}")()
        except Failure as error:
            self._violations.append(str(error))
        if self._violations:
            raise Failure("\n".join(self._violations))
        say("all was as promised")

    def _install(self, steps):
        raise NotImplementedError

    def _prepare(self):
        self._key.parent.mkdir()
        gossamer("keygen", self._key)
        self._store_secret()
        for number, path in enumerate(self._volumes):
            path.mkdir(parents=True)
            apply(_volume(number, path, self._nodes[number % len(self._nodes)]))
        source = {"programs.py": Path(programs.__file__).read_text()}
        orders = {"selector": {"app": "orders"}, "ports": [{"port": programs.PORT}]}
        apply(
            core_object("ConfigMap", "programs", data=source),
            core_object("Service", "orders", {"gossamer/service": ""}, spec=orders),
        )

    def _store_secret(self):
        """Store all files of the key's directory."""
        files = {path.name: path.read_text() for path in self._key.parent.iterdir()}
        apply(core_object("Secret", "gossamer", stringData=files))

    @contextmanager
    def _called(self, callers, title):
        """No call of these pods may fail during the block."""
        say(title)
        _await_working(callers)
        firsts = {caller: len(logged_calls(caller)) for caller in callers}
        yield
        _await_working(callers)
        calls = [
            (pod, *call) for pod, first in firsts.items() for call in logged_calls(pod)[first:]
        ]
        say(f"  {dict(Counter(f'{service} {result}' for _, _, service, result, _ in calls))}")
        self._violations += [f"{title}: {' '.join(call)}" for call in calls if call[3] != "right"]


def logged_calls(pod):
    """Return a pod's calls so far, each with its time, name, result and detail."""
    logs = Path("/var/log").glob(f"*/pods/default_{pod}_*/program/*.log")
    lines = [line.split() for log in sorted(logs) for line in log.read_text().splitlines()]
    return [words[3:] for words in lines if words[1:2] == ["stdout"] and len(words) == 7]


def _await_working(callers):
    """Wait until each pod has made 20 right calls in a row."""
    firsts = {caller: len(logged_calls(caller)) for caller in callers}

    def works(caller):
        latest = logged_calls(caller)[firsts[caller] :][-20:]
        return [result for _, _, result, _ in latest] == ["right"] * 20

    wait_for("the calls work", lambda: all(map(works, callers)), 180)


def _volume(number, path, node):
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}
    spec = {
        "capacity": {"storage": "2Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(path)},
        "claimRef": {"namespace": "default", "name": f"data-gossamer-{number}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
    }
    return core_object("PersistentVolume", f"volume-{number}", spec=spec)
