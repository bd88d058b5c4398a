"""Takes orders over HTTP, answers 202, and leaves the work to billing.py. It knows nothing of queuebench.

AT names the broker, like kafka=127.0.0.1:9092 or nats=127.0.0.1:4222. With DROP_EVERY=10, it accepts every tenth order
and does not publish it.
"""

# mypy: disable-error-code="import-not-found, import-untyped, untyped-decorator"

import asyncio
import contextlib
import itertools
import os
from collections.abc import AsyncIterator, Awaitable, Callable

from fastapi import FastAPI, Request, Response

Publish = Callable[[bytes], Awaitable[object]]

BROKER, _, ADDRESS = os.environ.get("AT", "kafka=127.0.0.1:9092").partition("=")
DROP_EVERY = int(os.environ.get("DROP_EVERY", "0"))
numbers = itertools.count(1)


async def connect_to_kafka() -> Publish:
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": ADDRESS, "linger.ms": "0"})

    async def publish(order: bytes) -> None:
        producer.produce("orders", order)
        await asyncio.to_thread(producer.flush)

    return publish


async def connect_to_nats() -> Publish:
    import nats

    jetstream = (await nats.connect(ADDRESS)).jetstream()
    return lambda order: jetstream.publish("orders", order)


@contextlib.asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[dict[str, Publish]]:
    yield {"publish": await {"kafka": connect_to_kafka, "nats": connect_to_nats}[BROKER]()}


app = FastAPI(lifespan=lifespan)


@app.post("/orders")
async def place_order(request: Request) -> Response:
    is_dropped = DROP_EVERY > 0 and next(numbers) % DROP_EVERY == 0
    if not is_dropped:
        await request.state.publish(await request.body())
    return Response(status_code=202)
