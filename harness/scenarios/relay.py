"""A TCP relay on loopback, which watches or harms the messages on their way to a server.

It knows no protocol. It finds each message by the envelope of `harness/crates/messages/src/envelope.rs`.
"""

import socket
import socketserver
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from .scenario import SLOWNESS_MS, Harm, Tampering

_MAGIC = b"QBM1"
_MAGIC_AT = 44
# Trial, sequence, length, key, producer, and the first bytes of the body.
_HEAD = struct.Struct("<8xQQ8xIIH6x16s")
_HARM_EVERY = 5
_DISCONNECT_AT = 6


class Message(NamedTuple):
    length: int
    key: int
    beginning: bytes


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256

    def __init__(self, server_port: int, tampering: Tampering) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.harm_done: Harm | None = None
        self._server_port = server_port
        self._tampering = tampering
        self._lock = threading.Lock()
        self._sockets: set[socket.socket] = set()
        # By trial, then by producer and sequence, so that a message that is sent again counts once.
        self._trials: dict[int, dict[tuple[int, int], Message]] = {}

    def take_messages(self) -> list[Message]:
        """All messages since the last call, sorted."""
        with self._lock:
            trials, self._trials = self._trials, {}
        return sorted(message for trial in trials.values() for message in trial.values())

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with suppress(OSError), socket.create_connection(("127.0.0.1", self._server_port)) as server:
            self._sockets |= {request, server}
            answers = threading.Thread(target=self._copy, args=(server, request, False), daemon=True)
            answers.start()
            self._copy(request, server, True)
            answers.join()
            self._sockets -= {request, server}

    def disconnect(self) -> None:
        for end in list(self._sockets):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def _copy(self, source: socket.socket, sink: socket.socket, is_to_server: bool) -> None:
        # A head may be split over two reads. So the end of what was passed on is searched again.
        passed = bytearray()
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(1 << 18):
                data = passed + chunk
                if is_to_server and self._inspect(data, len(passed)):
                    time.sleep(SLOWNESS_MS / 1000)
                sink.sendall(data[len(passed) :])
                passed = data[1 - _HEAD.size :]
        with suppress(OSError):
            sink.shutdown(socket.SHUT_WR)

    def _inspect(self, data: bytearray, passed: int) -> bool:
        """Notes and harms the messages in `data`. Returns whether to hold it back."""
        kind, is_slow = self._tampering.kind, False
        with self._lock:
            for at in _heads(data):
                trial, sequence, length, key, producer, beginning = _HEAD.unpack_from(data, at)
                messages = self._trials.setdefault(trial, {})
                is_new = (producer, sequence) not in messages
                messages[producer, sequence] = Message(length, key, beginning)
                if self._tampering.trial not in (None, list(self._trials).index(trial) + 1):
                    continue
                if kind == "disconnect" and is_new and len(messages) == _DISCONNECT_AT:
                    self.disconnect()
                elif kind == "slow":
                    self.harm_done, is_slow = kind, True
                elif kind in ("lose", "alter") and at >= passed and sequence % _HARM_EVERY == 1:
                    self.harm_done = kind
                    if kind == "alter":
                        data[at + _HEAD.size - 1] ^= 1
                    else:
                        # The server acknowledges a stranger's message in its place.
                        data[at : at + _HEAD.size] = bytes(_HEAD.size)
        return is_slow


def _heads(data: bytearray) -> Iterator[int]:
    at = -1
    while 0 <= (at := data.find(_MAGIC, at + _MAGIC_AT + 1) - _MAGIC_AT) <= len(data) - _HEAD.size:
        yield at


@contextmanager
def relay_to(server_port: int, tampering: Tampering) -> Iterator[Relay]:
    with Relay(server_port, tampering) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            yield relay
        finally:
            relay.shutdown()
            relay.disconnect()
