// A service with KafkaJS that leaves it to the library to restart a consumer that has crashed.
import kafkajs from "kafkajs";

const kafka = new kafkajs.Kafka({
  brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(","),
  // The default of five retries takes about as long as the outage, so chance would decide.
  retry: { retries: 3 },
});
const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 500 });
const producer = kafka.producer();

setInterval(() => {}, 60_000); // This keeps the process alive, as an HTTP server would.

await producer.connect();
await consumer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message }) => {
    const order = JSON.parse(message.value);
    const value = JSON.stringify({ order: order.id, cents: order.amount * 100 });
    await producer.send({ topic: "invoices", messages: [{ key: message.key, value }] });
  },
});
