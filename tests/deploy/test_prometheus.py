"""The alerts and the dashboard of `deploy/`, and the page about metrics."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from manual import manual_page
from real.needed import needs
from samples.measured import all_metrics
from trio.testing import MockClock

from gossamer.cli.exec._sidecar_metrics import TLS_METRICS
from gossamer.gossip import Kind, Metric
from gossamer.peers.fronts.prometheus._mount import _TOKEN_USE
from gossamer.peers.fronts.prometheus._outages import Outages
from gossamer.peers.fronts.prometheus._services import expose_services

_ROOT = Path(__file__).resolve().parents[2]
_DEPLOY = _ROOT / "deploy"
_RULES = _DEPLOY / "prometheus" / "gossamer.rules.yml"
_DASHBOARD = _DEPLOY / "grafana" / "gossamer.json"
_PAGE = manual_page("metrics.md")

needs_promtool = needs("promtool")


def _alerts() -> list[dict[str, str]]:
    [group] = yaml.safe_load(_RULES.read_text())["groups"]
    return list(group["rules"])


def _queries() -> list[str]:
    """Return all queries of the dashboard, with those of its variables."""
    dashboard = json.loads(_DASHBOARD.read_text())
    panels = [target["expr"] for each in dashboard["panels"] for target in each.get("targets", ())]
    variables = [
        re.sub(r"label_values\((.*), \w+\)", r"\1", each["query"]["query"])
        for each in dashboard["templating"]["list"]
        if each["type"] == "query"
    ]
    return [*panels, *variables]


def _names(metrics: list[Metric]) -> Iterator[str]:
    for each in metrics:
        yield each.name
        if each.kind is Kind.HISTOGRAM:
            yield from (f"{each.name}_{part}" for part in ("bucket", "count", "sum"))


@pytest.mark.sockets
async def test_queries_use_metrics_and_labels_that_exist(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """A query for a renamed metric would show nothing, without any error."""
    metrics = [*await all_metrics(tmp_path), Metric(_TOKEN_USE, 0)]
    of_services = (await expose_services([], ["db"]) + Outages().expose([], [], 0)).decode()
    known = {*_names(metrics), *re.findall(r"# TYPE (\w+)", of_services + TLS_METRICS.decode())}
    labels = {"job", "instance", "le"} | {label for each in metrics for label in each.labels}
    queries = _queries() + [each["expr"] for each in _alerts()]
    assert len(queries) > 40
    assert set(re.findall(r"`(gossamer_\w+)`", _PAGE.read_text())) <= known
    for query in queries:
        used = set(re.findall(r"\bgossamer_\w+", query))
        assert used or re.search(r"\b(up|process_\w+)\{", query), query
        assert used <= known, query
        assert set(re.findall(r'(\w+)=~?"', query)) <= labels, query


def test_no_number_has_the_default_colors() -> None:
    """Grafana's are green below 80, and red from there, whatever the number means."""
    for panel in json.loads(_DASHBOARD.read_text())["panels"]:
        if panel["type"] == "stat" and panel["options"]["colorMode"] != "none":
            assert "thresholds" in panel["fieldConfig"]["defaults"], panel["title"]


def test_each_alert_says_what_to_do() -> None:
    """Each alert tells the operator how to react, and docs/guides/run/metrics.md lists it."""
    for alert in _alerts():
        assert alert.keys() >= {"alert", "expr", "labels", "annotations"}
        assert yaml.safe_dump(alert["annotations"]).startswith("action: ")
        assert f"`{alert['alert']}`" in _PAGE.read_text()


@pytest.mark.processes
@needs_promtool
def test_alerts_fire_for_faults_alone(tmp_path: Path) -> None:
    """Each alert fires for its own fault and never in a healthy mesh; all queries are valid."""
    _promtool("check", "config", str(_DEPLOY / "prometheus" / "prometheus.yml"))
    _promtool("test", "rules", str(Path(__file__).with_name("gossamer.test.yml")))
    # promtool checks queries only inside rules.
    rules = [
        {"record": f"query:{number}", "expr": query.replace("$__rate_interval", "5m")}
        for number, query in enumerate(_queries())
    ]
    path = tmp_path / "dashboard.rules.yml"
    path.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    _promtool("check", "rules", str(path))


def _promtool(*arguments: str) -> None:
    done = subprocess.run(["promtool", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.sockets
async def test_each_metric_has_a_sentence(autojump_clock: MockClock, tmp_path: Path) -> None:
    """`/metrics` and the website show it; metrics with the same name must share it."""
    sentences: dict[str, set[str]] = {}
    for each in await all_metrics(tmp_path):
        assert re.fullmatch(r"[A-Z0-9][^|\n]{15,}\.", each.sentence), each.name
        sentences.setdefault(each.name, set()).add(each.sentence)
    assert len(sentences) > 100
    assert all(len(said) == 1 for said in sentences.values())
