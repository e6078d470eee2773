"""Thousands of light members, among which real peers can run.

A light member has a loopback address of its own, with a UDP and a TCP socket. It answers probes,
refutes accusations, and serves members and records in the frozen forms of the wire. It has no
registry and no timers, and never sends to another light member: all members of a process share one
`View`, and each change of it goes to the inboxes of all processes.

Real peers get what a mesh would send them: one probe a second, and each rumor three times.
A member that is cut off or has left keeps its sockets, and is silent.
"""

import gc
import multiprocessing
import pickle
import random
import resource
import selectors
import socket
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace

from gossamer.gossip import messages as wire
from gossamer.gossip.envelope import ChecksumSeal
from gossamer.gossip.state import (
    OWN_CAPABILITIES,
    Member,
    MemberTable,
    MemberUpdate,
    OwnerStates,
    Status,
    bucket_of,
    decode_member_update,
    encoded_update,
    update_about,
)
from gossamer.gossip.util import decode, encode
from gossamer.peers.state.records import Record, encode_instance, instance_record_key

SEAL = ChecksumSeal("default")
REAL = "real"
"""The names of real peers begin with this."""
LARGE_SERVICE = "service-0"
"""It has an instance at each of the first `LARGE` members; other services have about 100."""
LARGE = 1000
# A peer admits no member that has neither a release's number nor these bits.
TAIL = encode([OWN_CAPABILITIES, 0, 0, None, None, "light"])
COPIES = 3
MEMBERS_IN_A_PROCESS = 4000
MESH_ID = 1


def name_of(number: int) -> str:
    """Return the name of a light member."""
    return f"node-{number:05}"


def batches(items: Iterable[bytes], limit: int) -> Iterator[list[bytes]]:
    """Yield the items in lists of at most `limit` bytes, or of one item."""
    batch, size = [], 0
    for item in items:
        if batch and size + len(item) > limit:
            yield batch
            batch, size = [], 0
        batch.append(item)
        size += len(item) + 3
    if batch:
        yield batch


class View:
    """What all light members know."""

    def __init__(self) -> None:
        self.table = MemberTable("")
        self.store = OwnerStates()
        self.real: set[str] = set()
        self.silent: set[str] = set()

    @property
    def digest(self) -> bytes:
        """The digest that a real peer has when it knows the same."""
        return self.table.digest.to_bytes(8) + self.store.digest.to_bytes(8)

    def answers(self, name: str) -> bool:
        """Whether a member runs and can be reached."""
        row = self.table.get(name)
        return row is not None and row.status is not Status.LEFT and name not in self.silent

    def merge(self, payload: bytes) -> bool:
        """Merge an update, or an entry that is a whole part; return whether it was news."""
        items = decode(payload)
        kind, name = items[:2]
        if kind == 0:
            update, row = decode_member_update(payload), self.table.get(name)
            if row is not None and not update.outranks(row):
                return False
            self.table.put(update, 0.0)
            if name.startswith(REAL):
                self.real.add(name)
            return True
        entry = wire.decode_entry(payload) if kind in (1, 3) else None
        if isinstance(entry, wire.Delta):
            part = self.store.open(name, entry.epoch)
            return bool(self.store.merge(part, entry.since, entry.operations))
        if entry is None or not self.store.lacks(name, entry.epoch, entry.version):
            return False
        part = self.store.open(name, entry.epoch)
        self.store.replace(part, entry.epoch, entry.version, entry.records)
        return True

    def handle(self, letter: bytes) -> list[bytes]:
        """Apply a letter from the inbox; return the rumors in it that real peers should get."""
        subject, content = pickle.loads(letter)
        if subject == "silent":
            self.silent = content
            return []
        for payload in content:
            self.merge(payload)
        return content if subject == "rumors" else []


class Host:
    """One process, with the sockets of some light members."""

    def __init__(self, view: View, inboxes: list[socket.socket], place: int) -> None:
        self.view, self.inboxes, self.place = view, inboxes, place
        self.sockets: dict[str, socket.socket] = {}
        self.names: list[str] = []
        self.selector = selectors.DefaultSelector()
        # Streams have threads, so that a slow reader does not delay the answers to probes.
        self.lock = threading.Lock()

    def bind(self, number: int) -> tuple[str, int]:
        """Open the sockets of a member; return its address."""
        host, name = f"127.52.{number // 250}.{number % 250 + 1}", name_of(number)
        while True:
            listener = socket.create_server((host, 0))
            datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            with suppress(OSError):  # the port may be taken for UDP
                datagrams.bind(listener.getsockname())
                break
            listener.close()
            datagrams.close()
        self.sockets[name] = datagrams
        self.names.append(name)
        self.selector.register(datagrams, selectors.EVENT_READ, (self.on_datagram, name))
        self.selector.register(listener, selectors.EVENT_READ, (self.on_stream, name))
        return listener.getsockname()

    def run(self, inbox: socket.socket) -> None:
        """Serve until the parent is gone."""
        self.selector.register(inbox, selectors.EVENT_READ, (self.on_letter, ""))
        parent, probe_at = multiprocessing.parent_process(), 0.0
        while parent.is_alive():
            for key, _ in self.selector.select(0.2):
                with self.lock:
                    key.data[0](key.fileobj, key.data[1])
            if self.place == 0 and time.monotonic() >= probe_at:
                probe_at = time.monotonic() + 1
                with self.lock:
                    for peer in self.real_peers():
                        self.send(self.anyone(), peer, [wire.Ping(1, peer.name)], [])

    def real_peers(self) -> list[Member]:
        """Return the real peers that live."""
        return [row for row in map(self.view.table.get, self.view.real) if row.status.living]

    def anyone(self) -> str:
        """Return a member of this process that can be reached."""
        while not self.view.answers(name := random.choice(self.names)):
            pass
        return name

    def send(self, name: str, to: Member, said: list, updates: list[bytes]) -> None:
        """Send a datagram of a member to a real peer."""
        body = wire.encode_body(name, self.view.table.rows[name].epoch, said, updates)
        self.sockets[name].sendto(SEAL.seal(body, to.epoch), to.address)

    def on_letter(self, inbox: socket.socket, _: str) -> None:
        """Apply a change, and tell real peers of it."""
        rumors = self.view.handle(inbox.recv(1 << 20))
        for batch in batches(rumors if self.place < COPIES else (), 1200):
            for peer in self.real_peers():
                self.send(self.anyone(), peer, [], batch)

    def learn(self, payloads: Iterable[bytes]) -> None:
        """Merge what a real peer says, and refute its accusations of members that answer."""
        view, news, refutations = self.view, [], []
        for payload in payloads:
            kind, name = decode(payload)[:2]
            if name.startswith(REAL):
                news += [payload] if view.merge(payload) else []
            elif kind == 0 and view.answers(name):
                update, row = decode_member_update(payload), view.table.rows[name]
                if update.status is not Status.ALIVE and update.incarnation >= row.incarnation:
                    refutations.append(refutation(row))
                    view.merge(refutations[-1])
        for subject, content in (("news", news), ("rumors", refutations)):
            for batch in batches(content, 50_000):
                # In a thread, since this process cannot empty its own inbox while it waits.
                threading.Thread(target=post, args=(self.inboxes, subject, batch)).start()

    def on_datagram(self, datagrams: socket.socket, name: str) -> None:
        """Answer the messages of a real peer."""
        view, data = self.view, datagrams.recv(2048)
        if not view.answers(name):
            return
        body = wire.decode_body(SEAL.open(data)[1])
        self.learn(body.updates)
        if (peer := view.table.get(body.source)) is None:
            return
        for message in body.messages:
            match message:
                case wire.Ping(sequence, flags=flags):
                    answer = wire.Ack(sequence, view.digest)
                    answer.clock = now_ms() if flags & wire.PingFlags.CLOCK else None
                    answer.padding = bytes(1300 if flags & wire.PingFlags.LARGE else 0)
                case wire.PingReq(sequence, target):
                    kind = wire.Relayed if view.answers(target) else wire.Nack
                    answer = kind(sequence, view.digest)
                case wire.LeaveNotice(sequence) | wire.Renew(sequence):
                    answer = wire.Ack(sequence, view.digest)
                case wire.ReceiptRequest(sequence):
                    answer = wire.ReceiptReply(sequence)
                case _:
                    continue
            self.send(name, peer, [answer], [])

    def on_stream(self, listener: socket.socket, name: str) -> None:
        """Accept a stream."""
        stream = listener.accept()[0]
        threading.Thread(target=self.converse, args=(stream, name), daemon=True).start()

    def converse(self, stream: socket.socket, name: str) -> None:
        """Answer each frame of a stream, until the last one of the real peer."""
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        responder = Responder(self, name)
        with stream, stream.makefile("rb") as reader, suppress(ConnectionError):
            while length := int.from_bytes(reader.read(4)):
                if len(data := reader.read(length)) < length or not self.view.answers(name):
                    continue
                items = decode(SEAL.open(data)[1])
                if items[0] == wire.Packed.KIND:
                    items = decode(wire.parse_frame(items).unpack())
                answers = responder.answer(items)
                while True:
                    with self.lock:
                        answer = next(answers, None)
                    if answer is None:
                        break
                    frame = SEAL.seal(encode(answer.items()), 0)
                    stream.sendall(len(frame).to_bytes(4) + frame)
                if items[0] in (wire.Done.KIND, wire.StreamProbe.KIND):
                    return


class Responder:
    """A light member's side of an exchange; gossip/sync/_push_pull.py has the order of frames."""

    def __init__(self, host: Host, name: str) -> None:
        self.host, self.view, self.name = host, host.view, name
        self.is_done = False

    def answer(self, items: list) -> Iterator[wire.Frame]:
        """Yield the answers to a frame."""
        match frame := wire.parse_frame(items):
            case wire.StreamProbe(sequence, flags=flags):
                padding = wire.FRAME_PADDING if flags & wire.PingFlags.LARGE else 0
                yield wire.StreamAck(sequence, 0, bytes(padding))
            case wire.Open(me):
                self.host.learn([me])
                greeting = wire.Greeting(now_ms(), now_ms(), (MESH_ID,))
                yield wire.Hello(encoded_update(self.view.table.rows[self.name]), greeting)
            case wire.Ask():
                yield from self.compare(frame)
            case wire.Members(payloads) | wire.PartEntries(payloads):
                known = {row.encoded for row in self.view.table}
                self.host.learn(each for each in payloads if each not in known)
            case wire.Want(heads):
                yield from self.give(zip(heads[::3], heads[1::3], heads[2::3], strict=True))
            case wire.Done() if not self.is_done:
                yield wire.Done()

    def compare(self, ask: wire.Ask) -> Iterator[wire.Frame]:
        """Yield the members if they differ, and then the parts or heads that differ."""
        view, parts = self.view, self.view.store.parts
        is_meeting, is_repair = ask.purpose < 2, ask.purpose == 2
        if is_meeting or (is_repair and ask.digest[:8] != view.digest[:8]):
            for batch in batches([encoded_update(row) for row in view.table], 64_000):
                yield wire.Members(batch, [0] * len(batch))
        if ask.heads is None:
            mask = 0
            for number, value in enumerate(view.store.buckets):
                mask |= (value.to_bytes(8) != ask.fingerprints[8 * number :][:8]) << number
            differing = (part for name, part in parts.items() if mask >> bucket_of(name) & 1)
            heads = [item for part in differing for item in (part.owner, *part.head)]
            yield wire.Heads(mask.to_bytes(128), heads)
            return
        flat = ask.heads
        theirs = {flat[at]: (flat[at + 1], flat[at + 2]) for at in range(0, len(flat), 3)}
        wanted = [name for name, head in theirs.items() if view.store.lacks(name, *head)]
        if wanted:
            yield wire.Want([item for name in wanted for item in (name, 0, 0)])
        yield from self.give([(name, *theirs.get(name, (0, 0))) for name in ask.owners or parts])
        self.is_done = True
        yield wire.Done()

    def give(self, heads: Iterable[tuple[str, int, int]]) -> Iterator[wire.Frame]:
        """Yield the entries for a peer that has these heads."""
        parts = self.view.store.parts
        entries = (
            entry
            for name, *head in heads
            if name in parts and parts[name].head > tuple(head)
            for entry in wire.encode_part(parts[name], *head)
        )
        return map(wire.PartEntries, batches(entries, 64_000))


def now_ms() -> int:
    """Return the Unix time in milliseconds."""
    return int(time.time() * 1000)


def refutation(row: Member) -> bytes:
    """Return the update by which a member says that it is alive after all."""
    update = update_about(row)
    return replace(update, status=Status.ALIVE, incarnation=row.incarnation + 1).encode()


def post(inboxes: list[socket.socket], subject: str, content: object) -> None:
    """Send a letter to each inbox."""
    letter = pickle.dumps((subject, content))
    for inbox in inboxes:
        inbox.send(letter)


class LightMesh:
    """Starts the light members, and changes them; `spare` further ones can `come` later."""

    def __init__(self, members: int, instances: int, zones: int, spare: int = 0) -> None:
        self.members, self.zones = members, zones
        self.view = View()
        self.epoch = now_ms() - 3_600_000
        self._rumors: list[bytes] = []
        self._services = max(1, instances // 100)
        for number in range(members):
            records = dict(self.instance(each) for each in range(number, instances, members))
            part = self.view.store.open(name_of(number), self.epoch + number)
            self.view.store.replace(part, part.epoch, len(records), records)
        count = max(COPIES, -(-members // MEMBERS_IN_A_PROCESS))
        pairs = [socket.socketpair(type=socket.SOCK_DGRAM) for _ in range(count + 1)]
        self._sockets = [each for pair in pairs for each in pair]
        self._inbox, inboxes = pairs[-1][0], [pair[1] for pair in pairs]
        self._inboxes = inboxes[:-1]
        self._inbox.setblocking(False)
        gc.freeze()  # or each process would copy all records
        context = multiprocessing.get_context("fork")
        pipes = [context.Pipe() for _ in range(count)]

        def serve(place: int) -> None:
            most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
            resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
            host, pipe = Host(self.view, inboxes, place), pipes[place][1]
            # Each process has members of all zones, so that it can speak while one is cut off.
            numbers = (n for n in range(members + spare) if n // zones % count == place)
            pipe.send({each: host.bind(each) for each in numbers})
            self._list(pipe.recv())
            with suppress(KeyboardInterrupt):
                host.run(pairs[place][0])

        self._hosts = [context.Process(target=serve, args=(n,), daemon=True) for n in range(count)]
        addresses = {}
        for host, (_, theirs) in zip(self._hosts, pipes, strict=True):
            host.start()
            theirs.close()
        for pipe, _ in pipes:
            addresses |= pipe.recv()
        for pipe, _ in pipes:
            pipe.send(addresses)
        self._list(addresses)

    def _list(self, addresses: dict[int, tuple[str, int]]) -> None:
        self.addresses = addresses
        for number in range(self.members):
            self.view.table.put(self.alive(number), 0.0)

    def close(self) -> None:
        """End all light members."""
        for host in self._hosts:
            host.kill()
            host.join()
        for each in self._sockets:
            each.close()

    def zone_of(self, number: int) -> str:
        """Return the zone of a member."""
        return f"zone-{number % self.zones}"

    def alive(self, number: int) -> MemberUpdate:
        """Return the first update about a member."""
        life = (name_of(number), self.epoch + number, 0, Status.ALIVE)
        nonce = random.Random(number).getrandbits(64)
        return MemberUpdate(*life, self.addresses[number], self.zone_of(number), nonce, tail=TAIL)

    def instance(self, number: int, release: int = 1) -> tuple[str, bytes]:
        """Return the key and the record of an instance, with two tags and two pairs of metadata."""
        is_large = number < min(LARGE, self.members)
        service = LARGE_SERVICE if is_large else f"service-{1 + number // 7 % self._services}"
        subject, ms = (service, f"{service}-{release}-{number}"), self.epoch + number * release
        record = Record(
            stamp=ms << 16,
            status="UP",
            address=f"10.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}",
            port=8080,
            tags=("http", f"v{release}"),
            metadata=(("team", f"team-{number % 40}"), ("version", f"1.{release}.0")),
            weight=1,
            zone=self.zone_of(number % self.members),
            ttl_ms=None,
            registered_ms=ms,
            updated_ms=ms,
            override=None,
            override_stamp=0,
        )
        value = encode_instance(subject, record)
        return instance_record_key(subject, value), value

    def flush(self) -> None:
        """Send the new rumors together, and learn what the real peers have said; call it often."""
        for batch in batches(self._rumors, 50_000):
            post(self._inboxes, "rumors", batch)
        self._rumors.clear()
        with suppress(BlockingIOError):
            while True:
                self.view.handle(self._inbox.recv(1 << 20))

    def spread(self, rumors: list[bytes]) -> None:
        """Make updates known to all light members and real peers, at the next `flush`."""
        for payload in rumors:
            self.view.merge(payload)
        self._rumors += rumors

    def write(self, number: int, operations: list[tuple[str, bytes | None]]) -> None:
        """Let a member change its records, one rumor for each five."""
        part = self.view.store.open(name_of(number), self.epoch + number)
        for at in range(0, len(operations), 5):
            self.spread([wire.encode_delta(part.owner, *part.head, operations[at : at + 5])])

    def say(self, number: int, status: Status, accuser: str = "") -> None:
        """Spread a status of a member; with `ALIVE`, the member refutes."""
        row = self.view.table.rows[name_of(number)]
        update = replace(update_about(row, accuser), status=status)
        self.spread([refutation(row) if status is Status.ALIVE else update.encode()])

    def silence(self, numbers: Iterable[int]) -> None:
        """Cut off these members, and no others."""
        self.flush()
        self.view.silent = set(map(name_of, numbers))
        post(self._inboxes, "silent", self.view.silent)
