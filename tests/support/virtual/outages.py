"""Faults of what a peer depends on, on a virtual clock."""

import errno
import io
import os
import threading

import trio

from gossamer.peers.system.process import _file_threads


class Outage:
    """Says for each item of a dependency whether it "is slow", "fails" or "hangs"."""

    def __init__(self):
        self.faults = {}
        """By a part of the item's name."""

    def fault_of(self, name):
        return next((fault for item, fault in self.faults.items() if item in name), None)

    async def fails(self, name, slow=2.0):
        """Take as long as a request for an item does; return whether it fails."""
        if self.fault_of(name) == "is slow":
            await trio.sleep(slow)
        while self.fault_of(name) == "hangs":  # noqa: ASYNC110 - tests just edit `faults`
            await trio.sleep(1)
        return self.fault_of(name) == "fails"


class FileServer:
    """Lets an outage hit the files of a folder.

    Peers use threads for them as on a real clock. These take turns with the loop, so that the
    virtual clock cannot overtake them.
    """

    def __init__(self, folder, outage, monkeypatch, nursery):
        self.on_the_loop = []
        """The faulty files that the event loop has used itself."""
        self.threads = 0
        self._folder, self._outage, self._nursery = str(folder), outage, nursery
        self._loop = threading.current_thread()
        self._paused = threading.Semaphore(0)
        self._request = None
        self._is_closed = False
        monkeypatch.setattr(_file_threads, "is_virtual_clock", lambda: False)
        monkeypatch.setattr(_file_threads, "monotonic", trio.lowlevel.current_clock().current_time)
        monkeypatch.setattr(trio.lowlevel, "start_thread_soon", self._start_thread)
        for name in ("stat", "open", "listdir", "scandir"):
            monkeypatch.setattr(os, name, self._serving(getattr(os, name)))
        monkeypatch.setattr(io, "open", self._serving(io.open))

    def _serving(self, function):
        def serve(path, *arguments, **options):
            name = str(path).partition(self._folder)[2]
            if name and not self._is_closed and (fault := self._outage.fault_of(name)):
                if threading.current_thread() is self._loop:
                    self.on_the_loop.append(name)
                elif fault == "fails":
                    raise OSError(errno.EIO, "Input/output error")
                else:
                    resume = threading.Event()
                    self._request = name, resume
                    self._paused.release()
                    resume.wait()
            return function(path, *arguments, **options)

        return serve

    def _start_thread(self, function, deliver):
        def run():
            deliver(function())
            self.threads -= 1
            self._paused.release()

        self.threads += 1
        if request := self._take_turn(threading.Thread(target=run, daemon=True).start):
            self._nursery.start_soon(self._respond, request)

    def _take_turn(self, resume):
        """Let a thread run until it ends, or waits for a file; return that request."""
        self._request = None
        resume()
        self._paused.acquire()
        return self._request

    async def _respond(self, request):
        while request:
            name, resume = request
            try:
                await self._outage.fails(name, slow=0.3)
            except trio.Cancelled:
                self._is_closed = True
                raise
            finally:
                request = self._take_turn(resume.set)
