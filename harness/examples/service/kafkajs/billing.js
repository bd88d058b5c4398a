// A KafkaJS consumer that turns each order into an invoice.
// For each order it prints the id, the seconds since the order was placed, and `done` or `dropped`.

import console from "node:console";
import { argv, exit } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";

const MODES = ["healthy", "slow", "failing", "never-commits"];
const [address, mode, suffix = ""] = argv.slice(2);
if (!MODES.includes(mode)) {
  console.error(`usage: node billing.js HOST:PORT ${MODES.join("|")} [SUFFIX OF ALL NAMES]`);
  exit(2);
}
const orders = `orders${suffix}`;
const invoices = `invoices${suffix}`;

const kafka = new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.WARN });
const admin = kafka.admin();
await admin.connect();
await admin.createTopics({ topics: [orders, invoices].map((topic) => ({ topic, numPartitions: 2 })) });
await admin.disconnect();

const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
await producer.connect();
let count = 0;

/** @param {import("kafkajs").EachMessagePayload} payload */
async function bill({ message }) {
  const order = JSON.parse(String(message.value));
  await sleep(mode === "slow" ? 100 : 1);
  count += 1;
  const isDropped = mode === "failing" && count % 10 === 0;
  if (!isDropped) {
    const value = JSON.stringify({ order_id: order.order_id, amount: order.total });
    await producer.send({ topic: invoices, messages: [{ value }] });
  }
  console.log(order.order_id, (Date.now() - Date.parse(order.placed_at)) / 1000, isDropped ? "dropped" : "done");
}

const consumer = kafka.consumer({ groupId: `billing${suffix}` });
consumer.on(consumer.events.GROUP_JOIN, () => console.error("billing is ready"));
await consumer.connect();
await consumer.subscribe({ topics: [orders], fromBeginning: true });
await consumer.run({ autoCommit: mode !== "never-commits", eachMessage: bill });
