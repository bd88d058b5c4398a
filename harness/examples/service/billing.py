"""A service that turns each order into an invoice, on any of four brokers. It knows nothing of queuebench.

It reads `orders` as the group `billing`, and publishes to `invoices`. For each order it prints the id, the seconds
since the order was placed, and `done` or `dropped`.
"""

# mypy: disable-error-code="import-not-found, import-untyped"

import argparse
import asyncio
import contextlib
import json
import sys
import time
import warnings
from collections.abc import Callable
from datetime import datetime

Handler = Callable[[bytes], bytes | None]


def handler(work_s: float, drop_every: int) -> Handler:
    count = 0

    def handle(body: bytes) -> bytes | None:
        nonlocal count
        count += 1
        order = json.loads(body)
        time.sleep(work_s)
        is_dropped = drop_every > 0 and count % drop_every == 0
        age_s = time.time() - datetime.fromisoformat(order["placed_at"]).timestamp()
        print(order["order_id"], f"{age_s:.4f}", "dropped" if is_dropped else "done", flush=True)
        return None if is_dropped else json.dumps({"order_id": order["order_id"], "amount": order["total"]}).encode()

    return handle


def say_ready() -> None:
    print("billing is ready", file=sys.stderr, flush=True)


def serve_kafka(address: str, handle: Handler) -> None:
    from confluent_kafka import Consumer, Producer
    from confluent_kafka.admin import AdminClient, NewTopic

    servers = {"bootstrap.servers": address}
    admin = AdminClient(servers)
    for created in admin.create_topics([NewTopic("orders", 3), NewTopic("invoices", 3)]).values():
        created.exception()  # Waits for it. The topic may exist.
    producer = Producer(servers | {"linger.ms": "0"})
    consumer = Consumer(servers | {"group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"], on_assign=lambda *_: say_ready())
    with contextlib.closing(consumer):
        while True:
            message = consumer.poll(0.2)
            if message is not None and not message.error() and (invoice := handle(message.value())):
                producer.produce("invoices", invoice)
            producer.poll(0)


async def serve_nats(address: str, handle: Handler) -> None:
    import nats

    client = await nats.connect(address)
    jetstream = client.jetstream()
    await jetstream.add_stream(name="SHOP", subjects=["orders", "invoices"])
    subscription = await jetstream.pull_subscribe("orders", "billing")
    say_ready()
    while True:
        with contextlib.suppress(TimeoutError):
            for message in await subscription.fetch(1):
                if invoice := handle(message.data):
                    await jetstream.publish("invoices", invoice)
                await message.ack()


def serve_rabbitmq(address: str, handle: Handler) -> None:
    import pika

    warnings.simplefilter("ignore", DeprecationWarning)
    channel = pika.BlockingConnection(pika.URLParameters(address)).channel()
    channel.exchange_declare("orders", "topic", durable=True)
    channel.exchange_declare("invoices", "fanout", durable=True)
    channel.queue_declare("billing", durable=True)
    channel.queue_bind("billing", "orders", "#")
    channel.basic_qos(prefetch_count=10)
    say_ready()
    for delivery, _, body in channel.consume("billing"):
        if invoice := handle(body):
            channel.basic_publish("invoices", "", invoice)
        channel.basic_ack(delivery.delivery_tag)


def serve_redis(address: str, handle: Handler) -> None:
    import redis

    client = redis.Redis.from_url(f"redis://{address}", protocol=2)
    with contextlib.suppress(redis.ResponseError):  # The group may exist.
        client.xgroup_create("orders", "billing", mkstream=True)
    say_ready()
    while True:
        for _, entries in client.xreadgroup("billing", "worker", {"orders": ">"}, count=10, block=1000):
            for entry_id, fields in entries:
                if invoice := handle(fields[b"payload"]):
                    client.xadd("invoices", {"payload": invoice})
                client.xack("orders", "billing", entry_id)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("at", help="the broker and its address, like kafka=127.0.0.1:9092")
    parser.add_argument("--work-ms", type=float, default=1.0, help="the time for each order")
    parser.add_argument("--drop-every", type=int, default=0, help="give every Nth order no invoice")
    options = parser.parse_args()
    broker, _, address = options.at.partition("=")
    brokers: dict[str, Callable[[str, Handler], None]] = {
        "kafka": serve_kafka,
        "nats": lambda address, handle: asyncio.run(serve_nats(address, handle)),
        "rabbitmq": serve_rabbitmq,
        "redis": serve_redis,
    }
    if broker not in brokers:
        parser.error(f"want one of {', '.join(brokers)}, and its address")
    with contextlib.suppress(KeyboardInterrupt):
        brokers[broker](address, handler(options.work_ms / 1000, options.drop_every))


if __name__ == "__main__":
    main()
