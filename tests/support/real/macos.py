"""A model of macOS on Linux. Running this file changes the current process.

`make macos` loads it into every Python process of an environment. It models what Gossamer is known
to depend on, and is no substitute for a Mac:

- Peers, commands and tests see the platform `darwin`. Libraries need to see Linux.
- There is no `/proc`, no netlink, and none of the other names in `_LINUX_NAMES`.
- The only IPv4 loopback address is 127.0.0.1.
- A process starts with a soft limit of 256 descriptors.
- An ignored signal is dropped even while it is blocked. That includes signals whose default action
  is to ignore them (`setsigvec` and `psignal_internal` in XNU's `bsd/kern/kern_sig.c`).
"""

import builtins
import errno
import io
import os
import resource
import signal
import socket
import sys

_LINUX_NAMES = {
    os: "eventfd fdatasync memfd_create pipe2 posix_fadvise posix_fallocate sched_getaffinity",
    signal: "sigtimedwait sigwaitinfo",
    socket: "AF_NETLINK MSG_ERRQUEUE NETLINK_ROUTE SO_PASSCRED SO_PEERCRED TCP_CORK TCP_INFO"
    " TCP_KEEPIDLE TCP_QUICKACK TCP_USER_TIMEOUT",
}
_IGNORED_BY_DEFAULT = {signal.SIGCHLD, signal.SIGIO, signal.SIGURG, signal.SIGWINCH}


def _remove_linux_names():
    for module, names in _LINUX_NAMES.items():
        for name in set(names.split()) & vars(module).keys():
            delattr(module, name)
            if name in getattr(module, "__all__", ()):
                module.__all__.remove(name)
    os.process_cpu_count = os.cpu_count  # as without `sched_getaffinity`


def _report_darwin():
    def missing_attribute(name):
        if name != "platform":
            raise AttributeError(f"module 'sys' has no attribute {name!r}")
        caller = sys._getframe(1).f_globals.get("__name__", "")
        is_ours = caller.startswith(("gossamer.peers", "gossamer.cli"))
        is_test = caller.rpartition(".")[2].startswith("test_")
        return "darwin" if is_ours or is_test else "linux"

    del sys.platform
    sys.__getattr__ = missing_attribute


class _WithoutProc:
    """Wraps a function of a path; like a built-in, it does not become a method in a class."""

    def __init__(self, function):
        self._function = function
        self.__name__ = function.__name__

    def __call__(self, *arguments, **options):
        path = arguments[0] if arguments else None
        is_path = isinstance(path, str | bytes | os.PathLike)
        if is_path and f"{os.fsdecode(path)}/".startswith("/proc/"):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return self._function(*arguments, **options)


def _hide_proc():
    builtins.open = io.open = _WithoutProc(open)
    for name in ("listdir", "lstat", "open", "readlink", "scandir", "stat"):
        function = getattr(os, name)
        wrapper = _WithoutProc(function)
        setattr(os, name, wrapper)
        for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
            if function in functions:
                functions.add(wrapper)


def _keep_one_loopback_address():
    linux_bind = socket.socket.bind

    def bind(sock, address):
        host = os.fsdecode(address[0]) if sock.family == socket.AF_INET else ""
        if host.startswith("127.") and host != "127.0.0.1":
            raise OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL))
        linux_bind(sock, address)

    socket.socket.bind = bind


def _is_ignored(number):
    handler = signal.getsignal(number)
    if handler == signal.SIG_DFL:
        return number in _IGNORED_BY_DEFAULT
    return handler == signal.SIG_IGN


def _drop_ignored_signals():
    linux_sigpending = signal.sigpending
    linux_sigwait = signal.sigwait

    def sigpending():
        return {number for number in linux_sigpending() if not _is_ignored(number)}

    def sigwait(numbers):
        return linux_sigwait({number for number in numbers if not _is_ignored(number)})

    signal.sigpending = sigpending
    signal.sigwait = sigwait


def _limit_descriptors():
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(256, hard_limit), hard_limit))


# Neither on a real Mac, nor twice.
if hasattr(socket, "AF_NETLINK"):
    _remove_linux_names()
    _report_darwin()
    _hide_proc()
    _keep_one_loopback_address()
    _drop_ignored_signals()
    _limit_descriptors()
