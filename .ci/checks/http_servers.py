#!/usr/bin/env python3
"""Holds the HTTP client against real servers with their defaults, 40 ms away. Its counts must agree with their logs.

nginx, uvicorn, gunicorn, node and go must be on the PATH. QUEUEBENCH names the program, by default the one that the
tests have built. Each case leaves its logs and its run in target/http-servers.
"""

import asyncio
import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
OUT = ROOT / "target/http-servers"
PROGRAM = os.path.abspath(os.environ.get("QUEUEBENCH", ROOT / "target/debug/queuebench"))
ONE_WAY_S = 0.02
DEADLINE_S = 180

NGINX = """
daemon off; master_process off; user nobody nogroup; pid nginx.pid; events {}
http {
    access_log /dev/stdout;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    ssl_certificate ../cert.pem; ssl_certificate_key ../key.pem;
    server { listen 127.0.0.1:PORT FLAGS; http2 on; return 202; }
}
"""
SOURCES = {
    "app.py": """
def wsgi(environ, start_response):
    environ["wsgi.input"].read()
    start_response("202 Accepted", [("Content-Length", "0")])
    return []

async def asgi(scope, receive, send):
    assert scope["type"] == "http"
    await send({"type": "http.response.start", "status": 202})
    await send({"type": "http.response.body"})
""",
    "server.cjs": """
require("node:http").createServer((request, response) => {
  console.log(request.url);
  request.resume().on("end", () => response.writeHead(202).end());
}).listen(process.argv[2], "127.0.0.1");
""",
    "server.go": """
package main

import ("fmt"; "io"; "net/http"; "os")

func main() {
    http.HandleFunc("/", func(response http.ResponseWriter, request *http.Request) {
        io.Copy(io.Discard, request.Body)
        fmt.Println(request.URL.Path)
        response.WriteHeader(202)
    })
    if len(os.Args) > 2 {
        panic(http.ListenAndServeTLS(os.Args[1], "../cert.pem", "../key.pem", nil))
    }
    panic(http.ListenAndServe(os.Args[1], nil))
}
""",
    "order.json": '{"id": {{id}}}',
}
PREPARATIONS = [
    "openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -days 2 -subj /CN=shop"
    " -addext subjectAltName=IP:127.0.0.1",
    "go build -o go-server server.go",
]


@dataclass(frozen=True)
class Case:
    name: str
    # PORT stands for the port on which it listens.
    server: str
    protocol: str = "HTTP/1.1"
    scheme: str = "http"
    flags: str = ""
    rate_per_s: float = 200
    # At 200 a second, nginx ends a connection of HTTP/2 within that time.
    duration_s: int = 6


START_NGINX = "nginx -e stderr -p . -c nginx.conf"
UVICORN = "uvicorn --app-dir .. --port PORT app:asgi"
GUNICORN = "gunicorn --pythonpath .. --access-logfile - --bind 127.0.0.1:PORT app:wsgi"
NODE = "node ../server.cjs PORT"
BUSY = [
    Case("nginx", START_NGINX),
    Case("nginx-http2", START_NGINX, "HTTP/2", flags="--http2"),
    Case("nginx-tls", START_NGINX, "HTTP/2", "https"),
    Case("nginx-tls-http1", START_NGINX, "HTTP/1.1", "https", "--http1"),
    Case("uvicorn", UVICORN),
    Case("gunicorn", GUNICORN, rate_per_s=100),
    Case("node", NODE),
    Case("go", "../go-server 127.0.0.1:PORT"),
    Case("go-tls", "../go-server 127.0.0.1:PORT tls", "HTTP/2", "https"),
]
# Each request leaves just before its server closes the idle connection, and would arrive just after that.
SPARSE = [
    Case("uvicorn-idle", UVICORN, rate_per_s=1 / 5.02, duration_s=30),
    Case("gunicorn-idle", f"{GUNICORN} --threads 2", rate_per_s=1 / 2.02, duration_s=30),
    Case("node-idle", NODE, rate_per_s=1 / 6.02, duration_s=30),
]


async def carry(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Passes each piece on when it has been on its way for long enough, and then the end."""
    loop = asyncio.get_running_loop()
    with contextlib.suppress(ConnectionError):
        while piece := await source.read(1 << 16):
            loop.call_later(ONE_WAY_S, target.write, piece)
    await asyncio.sleep(ONE_WAY_S)
    target.close()


@contextlib.asynccontextmanager
async def relay(to_port: int) -> AsyncIterator[int]:
    async def serve(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_server, to_server = await asyncio.open_connection("127.0.0.1", to_port)
        await asyncio.gather(carry(from_client, to_server), carry(from_server, to_client))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        yield listener.sockets[0].getsockname()[1]


@contextlib.asynccontextmanager
async def server(case: Case, folder: Path) -> AsyncIterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port: int = free.getsockname()[1]
    flags = "ssl" if case.scheme == "https" else ""
    (folder / "nginx.conf").write_text(NGINX.replace("PORT", str(port)).replace("FLAGS", flags))
    command = shlex.split(case.server.replace("PORT", str(port)))
    with (folder / "server.log").open("a") as log:
        process = await asyncio.create_subprocess_exec(*command, cwd=folder, stdout=log, stderr=log, process_group=0)
    try:
        while not listens(port):
            if process.returncode is not None:
                raise ChildProcessError(f"the server has ended:\n{(folder / 'server.log').read_text()}")
            await asyncio.sleep(0.1)
        yield port
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


async def load(case: Case, folder: Path) -> int:
    async with asyncio.timeout(DEADLINE_S), server(case, folder) as server_port, relay(server_port) as port:
        url = f"{case.scheme}://127.0.0.1:{port}/orders/{{{{id}}}}"
        flags = f"--url {url} --message ../order.json --rate {case.rate_per_s:.5f}/s --duration {case.duration_s}s"
        with (folder / "answer").open("w") as answer:
            process = await asyncio.create_subprocess_exec(
                *[PROGRAM, "load", *flags.split(), *case.flags.split(), "--out", "runs"],
                cwd=folder,
                env=os.environ | {"SSL_CERT_FILE": str(OUT / "cert.pem")},
                stdout=answer,
                stderr=answer,
            )
        try:
            return await process.wait()
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()


async def play(case: Case) -> bool:
    """Prints what the case has found, and returns whether that is right."""
    folder = OUT / case.name
    folder.mkdir()
    try:
        code = await load(case, folder)
        trial = json.loads((folder / "runs/latest/result.json").read_text())["subjects"][0]["trials"][0]
    except (OSError, LookupError) as error:
        print(f"error: {case.name}: {type(error).__name__}: {error}", flush=True)
        return False
    sent = trial["delivery"]["attempted"]
    http = trial["phases"][0]["extra"]["service"]["http"]
    logged = re.findall(r"/orders/(\d{16})", (folder / "server.log").read_text())
    is_right = (
        code == 0
        and abs(sent - case.rate_per_s * case.duration_s) <= 1
        and http["protocol"] == case.protocol
        and http["statuses"] == {"202": sent}
        and len(logged) == len(set(logged)) == sent
    )
    figures = f"{sent} sent, {http['statuses']}, {len(logged)} in its log, {http['repeats']} repeats"
    print(f"{'right' if is_right else 'WRONG'}  {case.name:16} {http['protocol']:8}  {figures}", flush=True)
    if not is_right:
        print((folder / "answer").read_text(), flush=True)
    return is_right


async def main() -> int:
    shutil.rmtree(OUT, ignore_errors=True)
    OUT.mkdir(parents=True)
    for name, text in SOURCES.items():
        (OUT / name).write_text(text)
    for command in PREPARATIONS:
        subprocess.run(command.split(), cwd=OUT, check=True, capture_output=True, timeout=DEADLINE_S)
    outcomes = [await play(case) for case in BUSY]
    outcomes += await asyncio.gather(*map(play, SPARSE))
    print(f"{sum(outcomes)} of {len(outcomes)} cases are right")
    return 0 if all(outcomes) else 1


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
