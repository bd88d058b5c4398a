"""A Celery worker on RabbitMQ that turns each order into an invoice.

It takes tasks from the queue `billing`, and replies STARTED and then SUCCESS or FAILURE. For each order that succeeds
it prints the id, the seconds since the order was placed, and `done`.
"""

# mypy: disable-error-code="import-not-found, import-untyped"

import argparse
import sys
import time
from datetime import datetime

import celery
import kombu

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("url", help="like amqp://guest:guest@127.0.0.1:5672")
parser.add_argument("mode", choices=["healthy", "slow", "failing"])
parser.add_argument("suffix", nargs="?", default="", help="of all names")
options = parser.parse_args()

app = celery.Celery(broker=options.url, backend="rpc://")
app.conf.update(task_default_queue=f"billing{options.suffix}", task_track_started=True, worker_redirect_stdouts=False)


def invoice(order_id: str, placed_at: str, total: float) -> dict[str, object]:
    if options.mode == "failing":
        raise RuntimeError("the tax office does not answer")
    time.sleep(2.5 if options.mode == "slow" else 0.001)
    age_s = time.time() - datetime.fromisoformat(placed_at).timestamp()
    print(f"{order_id} {age_s:.4f} done\n", end="", flush=True)  # One write, since the processes share the output.
    return {"order_id": order_id, "amount": total}


def say_ready(**_: object) -> None:
    print("billing is ready", file=sys.stderr, flush=True)


app.task(invoice, name="invoice")
celery.signals.worker_ready.connect(say_ready)
# A caller of Celery declares its own queue for the replies. `queuebench load` reads one that exists.
with app.connection_for_write() as connection:
    kombu.Queue(f"replies{options.suffix}").declare(channel=connection.default_channel)
# With so many processes, even the slow worker starts each task at once.
app.worker_main(["--quiet", "worker", "--concurrency=16", f"--hostname=billing{options.suffix}@%h"])
