// A service with KafkaJS for `test_services.py`. Its argument is "right" or "wrong". The wrong one
// does not await its send, so the consumer commits the offset before the result is stored.
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(",") });
const consumer = kafka.consumer({ groupId: "billing" });
const producer = kafka.producer();

// After an error that is not retriable, the process would run on without a consumer.
consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || process.exit(1));

await producer.connect();
await consumer.connect();
await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message }) => {
    let order;
    try {
      order = JSON.parse(message.value);
    } catch (error) {
      console.error(`offset ${message.offset} is skipped: ${error}`);
      return;
    }
    const value = JSON.stringify({ order: order.id, cents: order.amount * 100, at: Date.now() });
    const sent = producer.send({ topic: "invoices", messages: [{ key: message.key, value }] });
    if (process.argv[2] === "right") {
      await sent;
    } else {
      sent.catch(console.error);
    }
  },
});
