"""The backends, and the settings that are drawn for each."""

import sys
from collections.abc import Collection
from pathlib import Path

from .dice import Dice
from .scenario import Table

# Kafka and RabbitMQ take many times the CPU of the others to start.
WEIGHTS = {"nats": 20, "redis": 16, "postgres": 14, "memory": 6, "pgmq": 4, "rabbitmq": 3, "kafka": 3, "composite": 1}
SERVED = ("nats", "redis", "postgres", "pgmq", "rabbitmq", "kafka")
REPLICATED = ("nats", "postgres", "rabbitmq", "kafka")
# Kafka sends its clients past a relay, and pgmq's messages travel in Base64.
RELAYED = ("nats", "redis", "postgres", "rabbitmq")

ACK_WAIT_MS = 2000
WORKER = Path(__file__).resolve().parents[1] / "examples/workers/plain/worker.py"

_SETTINGS: dict[str, dict[str, list[object]]] = {
    "nats": {
        "client": ["stock"],
        "confirm_acks": [True],
        "retention": ["work-queue"],
        "max_ack_pending": [20, 1000],
        "message_ids": ["none"],
        "connections": [2],
    },
    "redis": {"client": ["stock"], "trim": [False], "durability": ["power-loss"]},
    "postgres": {
        "client": ["stock"],
        "acknowledge": ["mark"],
        "partitions": [3],
        "poll_interval_ms": [50],
        "batch_messages": [1, 7],
        "durability": ["process-crash"],
    },
    "pgmq": {"client": ["stock"], "acknowledge": ["mark"], "poll_interval_ms": [30]},
    "rabbitmq": {"client": ["stock"], "kind": ["classic", "stream"]},
    "kafka": {"linger_ms": [0, 20], "acks": [1], "compression": ["lz4", "gzip"]},
}
# A run refuses these for a stock client, on which they have no effect.
_ONLY_TUNED = ("confirm_acks", "connections", "batch_messages")


def backend(dice: Dice, among: Collection[str] = tuple(WEIGHTS)) -> str:
    return dice.weighted({name: WEIGHTS[name] for name in among})


def settings(dice: Dice, name: str) -> Table:
    table = dice.some(_SETTINGS.get(name, {}))
    if name == "kafka":
        groups: list[Table] = [
            {},
            {"client": "stock"},
            {"group_type": "share"},
            {"properties": {"group.protocol": "consumer"}},
        ]
        table |= dice.pick(*groups)
    if table.get("client") == "stock":
        return {key: value for key, value in table.items() if key not in _ONLY_TUNED}
    return table


def shorten_ack_wait(name: str, table: Table) -> None:
    """Lets the server take back a silent consumer's messages within a short trial."""
    if name in ("nats", "redis", "postgres", "pgmq"):
        table["ack_wait_ms"] = ACK_WAIT_MS
    elif table.get("group_type") == "share":
        table.setdefault("group_settings", {})["share.record.lock.duration.ms"] = "15000"
    elif name == "kafka" and "properties" not in table:
        table["session_timeout_ms"] = 20_000


def limit_deliveries(name: str, table: Table, most: int) -> str | None:
    """Returns the name of the limit, if the subject has one."""
    if name == "nats":
        table["max_deliver"] = most
        return "max_deliver"
    if table.get("group_type") == "share":
        table.setdefault("group_settings", {})["share.delivery.count.limit"] = str(max(most, 2))
        return "share.delivery.count.limit"
    return None


def program() -> Table:
    return {"backend": "program", "command": [sys.executable, str(WORKER)]}
