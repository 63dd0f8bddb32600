// This small service writes an invoice for each order, at least once.
import { Kafka, Partitioners, logLevel } from "kafkajs";

/** Starts the service, and returns a function that stops it. */
export async function serve(bootstrap) {
  const kafka = new Kafka({ clientId: "billing", brokers: bootstrap, logLevel: logLevel.ERROR });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  // A consumer stops only after its last fetch, which by default waits for 5 s.
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 100 });

  // KafkaJS commits the offset of an order only after this function has returned.
  async function bill({ partition, message }) {
    let value;
    try {
      const order = JSON.parse(message.value);
      value = JSON.stringify({ order: order.id, cents: order.euros * 100 });
    } catch (error) {
      console.error(`offset ${message.offset} of orders-${partition} is skipped: ${error}`);
      return;
    }
    await producer.send({ topic: "invoices", acks: -1, messages: [{ key: message.key, value }] });
  }

  async function stop() {
    await consumer.disconnect();
    await producer.disconnect();
  }

  try {
    await producer.connect();
    await consumer.connect();
    await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
    await consumer.run({ eachMessage: bill });
  } catch (error) {
    await stop();
    throw error;
  }
  return stop;
}
