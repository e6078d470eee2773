"""The loop of `render` on a virtual clock, without processes."""

import errno
import os
from itertools import count

import trio

from gossamer.cli.gateways import _output_file, _render_loop, _template_renderer
from gossamer.cli.gateways._output_file import CommandFailed, OutputFile
from gossamer.cli.gateways._pools import Pools
from gossamer.cli.gateways._render_loop import RenderLoop
from gossamer.cli.gateways._template_renderer import Template
from gossamer.peers.model import Lookup
from gossamer.testing import make_instance

PORTS = "{% for instance in lookup('orders') %}{{ instance.port }} {% endfor %}"


class Gateway:
    """Plays the watch, the disk, and a program whose configuration is a list of ports."""

    def __init__(self, folder):
        self.pools = Pools()
        self.changed = trio.Event()
        self.rejected = set()
        self.needs = {}
        """By port: another one, without which the check rejects it."""
        self.fault = None
        self.checks = 0
        self.reloads = []
        self.log = []
        self.is_ready = False
        self._versions = count(1)
        self._template = folder / "ports.j2"
        self._output = folder / "ports"
        self.edit(PORTS)
        output = OutputFile(self._output, check="check", reload="reload")
        self.loop = RenderLoop(Template(self._template), self, output)

    def edit(self, text):
        self._template.write_text(text)
        os.utime(self._template, (0, next(self._versions)))

    def show(self, *ports, reasons=()):
        instances = [make_instance(port=port) for port in ports]
        self.pools.store_lookup(Lookup("orders", instances, reasons=reasons))
        self.changed.set()
        self.changed = trio.Event()

    def supply(self, _missing):
        pass

    async def read_removals(self):
        return False

    def write(self, path, text, **_options):
        if self.fault == "disk":
            raise OSError(errno.EBUSY, "Busy")
        path.write_text(text)

    async def run(self, command):
        ports = set(map(int, self._output.read_text().split()))
        self.checks += command == "check"
        needed = {self.needs.get(port, port) for port in ports}
        if command == self.fault or ports & self.rejected or needed - ports:
            raise CommandFailed(command)
        if command == "reload":
            self.reloads.append((trio.current_time(), ports))


def open_gateway(tmp_path, monkeypatch):
    async def in_this_process(function):
        return function()

    gateway = Gateway(tmp_path)
    monkeypatch.setattr(_template_renderer, "run_isolated", in_this_process)
    monkeypatch.setattr(_output_file, "_run", gateway.run)
    monkeypatch.setattr(_output_file, "write_whole", gateway.write)
    monkeypatch.setattr(_render_loop, "note", gateway.log.append)
    monkeypatch.setattr(_render_loop, "notify_ready", lambda: setattr(gateway, "is_ready", True))
    return gateway
