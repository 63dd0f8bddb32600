// What a user of KafkaJS gets in a cluster with sign-in: see `tests/compat/clients/test_security.py`.

import { readFileSync } from 'node:fs'
import kafkajs from 'kafkajs'
import { brokers, group, run, topic } from './lines.mjs'

const { Kafka, logLevel } = kafkajs
const { KAFKA_SSL_CA_LOCATION: ca, KAFKA_SASL_MECHANISM: mechanism, KAFKA_SASL_USERNAME: username } = process.env

const client = (password) =>
  new Kafka({
    brokers,
    logLevel: logLevel.NOTHING,
    retry: { retries: 2 },
    ssl: ca && { ca: [readFileSync(ca, 'utf-8')] },
    sasl: mechanism && {
      mechanism: mechanism.toLowerCase(),
      username,
      password,
      oauthBearerProvider: async () => ({ value: password })
    }
  })

async function produce(topic, password = process.env.KAFKA_SASL_PASSWORD) {
  const producer = client(password).producer()
  await producer.connect()
  await producer.send({ topic, messages: [{ value: 'value' }] })
  await producer.disconnect()
}

async function consume(groupId) {
  const consumer = client(process.env.KAFKA_SASL_PASSWORD).consumer({ groupId })
  await consumer.connect()
  try {
    await consumer.subscribe({ topic, fromBeginning: true })
    return await new Promise((resolve, reject) => {
      consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error))
      consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) })
    })
  } finally {
    await consumer.disconnect()
  }
}

const describe = (error) => (error.cause ?? error).type ?? (error.cause ?? error).name
await run('produce', () => produce(topic), describe)
await run('consume in a group', () => consume(group), describe)
await run('produce to a denied topic', () => produce(`${topic}.denied`), describe)
await run('consume in a denied group', () => consume(`${group}.denied`), describe)
await run('sign in with a wrong password', () => produce(topic, process.env.WRONG_PASSWORD), describe)
process.exit()
