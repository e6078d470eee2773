"""A real Prometheus server with the settings of `deploy/`."""

import json
from functools import partial
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import urlopen

import yaml
from real.lab import Host
from real.ports import free_port
from real.processes import RunningPeer

from vendors.eureka_programs import ROOT, Program


class PrometheusServer(Program):
    """A server that scrapes and evaluates its rules every second, unless `config` has times."""

    def __init__(self, directory: Path, config: dict[str, Any], host: Host | None = None) -> None:
        self._host = host
        config.setdefault("global", {"scrape_interval": "1s", "evaluation_interval": "1s"})
        (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
        self._url = f"http://127.0.0.1:{free_port()}"
        super().__init__(
            directory,
            "prometheus",
            [
                *(host.prefix if host else ()),
                "prometheus",
                f"--config.file={directory / 'prometheus.yml'}",
                f"--storage.tsdb.path={directory / 'data'}",
                f"--web.listen-address={self._url.removeprefix('http://')}",
            ],
        )

    def ask(self, path: str, **parameters: str) -> Any:
        """Return the data of a response, or an empty dictionary while the server starts."""
        assert self.process.poll() is None, self.log.read_text()
        url = f"{self._url}/api/v1/{path}?{urlencode(parameters)}"
        try:
            fetch = partial(urlopen, url, timeout=20)
            with self._host.call(fetch) if self._host else fetch() as answer:
                return json.load(answer)["data"]
        except HTTPError as response:
            response.close()  # or its socket's warning fails a later test
            return {}
        except URLError, ConnectionError:
            return {}

    def targets(self, job: str) -> set[str]:
        """Return the addresses of the targets of a job, scraped or not."""
        return {
            target["discoveredLabels"]["__address__"]
            for target in self.ask("targets").get("activeTargets", ())
            if target["scrapePool"] == job
        }

    def healthy(self, job: str) -> dict[str, dict[str, str]]:
        """Return the labels of each successfully scraped target of a job, by its address."""
        return {
            each["discoveredLabels"]["__address__"]: each["labels"]
            for each in self.ask("targets").get("activeTargets", ())
            if each["labels"]["job"] == job and each["health"] == "up"
        }

    def value(self, query: str) -> float | None:
        """Return the value of a query, or None if it has no result."""
        found = self.ask("query", query=query).get("result")
        return float(found[0]["value"][1]) if found else None

    def has(self, query: str) -> bool:
        """Whether a query has a result."""
        return self.value(query) is not None

    def firing(self) -> set[tuple[str, str]]:
        """Return the firing alerts, each with its instance or an empty text."""
        return {
            (each["labels"]["alertname"], each["labels"].get("instance", ""))
            for each in self.ask("alerts").get("alerts", ())
            if each["state"] == "firing"
        }


class Prometheus(PrometheusServer):
    """A server with the settings of `deploy/`, and alerts that fire at once."""

    def __init__(self, directory: Path, peers: list[RunningPeer], host: Host | None = None) -> None:
        """With `host`, it runs there, in a network lab."""
        first = f"http://{peers[0].http}"
        given = ROOT / "deploy" / "prometheus"
        config = yaml.safe_load((given / "prometheus.yml").read_text())
        del config["global"]
        mesh, services = config["scrape_configs"]
        mesh["static_configs"] = [{"targets": [peer.http for peer in peers]}]
        [discovery] = services["http_sd_configs"]
        discovery["url"] = discovery["url"].replace("http://127.0.0.1:8761", first)
        discovery["refresh_interval"] = "1s"
        eureka = {"server": f"{first}/eureka", "refresh_interval": "1s"}
        config["scrape_configs"].append({"job_name": "eureka", "eureka_sd_configs": [eureka]})
        rules = yaml.safe_load((given / "gossamer.rules.yml").read_text())
        for rule in rules["groups"][0]["rules"]:
            rule["for"] = "0s"
        (directory / "gossamer.rules.yml").write_text(yaml.safe_dump(rules))
        super().__init__(directory, config, host)
