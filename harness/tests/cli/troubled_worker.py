"""A program for the tests, with one worker and a folder as its queue. The setting `trouble` has any of these words:

- raise: the tenth job ends after `started`. With `say` the worker writes `failed`, with `retry` the job comes again,
  and with `die` the process of the job ends and is replaced;
- repeat: the tenth job is done five times;
- uncounted: the program cannot count held jobs;
- countless: it cannot count any;
- gone: the program says that its queue does not exist;
- exit-with-server: the producer creates a NATS stream, and the worker exits when a server hangs up.
"""

import json
import os
import select
import socket
import sys
import zlib
from pathlib import Path

TROUBLE = json.loads(os.environ["QUEUEBENCH_SETTINGS"])["trouble"].split()
FOLDER = Path(os.environ["QUEUEBENCH_SCRATCH"])
IS_WORKER = os.environ["QUEUEBENCH_ROLE"] == "worker"

while IS_WORKER and "die" in TROUBLE and os.fork():
    os.wait()
harness = socket.socket(socket.AF_UNIX)
harness.connect(os.environ["QUEUEBENCH_SOCKET"])


def say(kind: str, **fields: object) -> None:
    harness.sendall(json.dumps({"type": kind, **fields}).encode() + b"\n")


def connect_to_servers() -> list[socket.socket]:
    addresses = os.environ["QUEUEBENCH_ADDRESS"].split(",") if "exit-with-server" in TROUBLE else []
    return [socket.create_connection((host, int(port))) for host, port in (it.split(":") for it in addresses)]


def produce() -> None:
    for server in connect_to_servers()[:1]:
        name = os.environ["QUEUEBENCH_QUEUE"]
        stream = json.dumps({"name": name, "num_replicas": 3})
        lines = ["CONNECT {}", "SUB reply 1", f"PUB $JS.API.STREAM.CREATE.{name} reply {len(stream)}", stream, ""]
        server.sendall("\r\n".join(lines).encode())
        print(next(line for line in server.makefile() if line.startswith("{")))
    say("ready", protocol=1)
    for number, line in enumerate(harness.makefile(), 1):
        order = json.loads(line)
        if order["type"] == "send":
            (FOLDER / "next").write_text(line)
            (FOLDER / "next").rename(FOLDER / f"{number}.job")
            say("sent", id=order["id"])
        elif order["type"] == "depth" and "gone" in TROUBLE:
            say("no-depth", why="no such folder", gone=True)
        elif order["type"] == "depth" and "countless" in TROUBLE:
            say("no-depth", why="it cannot count")
        elif order["type"] == "depth":
            say("depth", waiting=len(list(FOLDER.glob("*.job"))), held=None if "uncounted" in TROUBLE else 0)


def attempt(path: Path) -> None:
    job = json.loads(path.read_text())
    trouble = TROUBLE if path.stem == "10" else []
    if trouble:
        print("trouble with", job["id"], flush=True)
    for _ in range(5 if "repeat" in trouble else 1):
        say("started", id=job["id"], crc=zlib.crc32(job["body"].encode()))
        if "raise" not in trouble:
            say("done", id=job["id"])
    if "say" in trouble:
        say("failed", id=job["id"], why="no luck")
    path.rename(FOLDER / ("again.job" if "retry" in trouble else "last"))
    if "die" in trouble:
        sys.exit(1)


def work() -> None:
    servers = connect_to_servers()
    say("ready", protocol=1)
    while all(server.recv(4096) for server in select.select(servers, [], [], 0.02)[0]):
        for path in list(FOLDER.glob("*.job")):
            attempt(path)


if IS_WORKER:
    work()
else:
    produce()
