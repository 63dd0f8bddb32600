// What an application with KafkaJS gets while its requests fail: see `tests/compat/clients/test_faults.py`.

import kafkajs from 'kafkajs'
import { answers as commands, brokers, say } from './lines.mjs'

const { Kafka, logLevel } = kafkajs

// It gives up after three retries in place of five.
const client = (name) => new Kafka({ brokers, clientId: name, logLevel: logLevel.NOTHING, retry: { retries: 3 } })

async function produce(name, settings) {
  const producer = client(name).producer(settings)
  await producer.connect()
  await producer.send({ topic: name, messages: [{ value: 'value' }] })
  say(name, 'ok')
}

async function consume(name) {
  const consumer = client(name).consumer({ groupId: name })
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) say(name, `error ${payload.error.name}`)
  })
  await consumer.connect()
  await consumer.subscribe({ topic: name, fromBeginning: true })
  await consumer.run({
    autoCommit: false,
    eachMessage: async ({ topic, partition, message }) => {
      try {
        await consumer.commitOffsets([{ topic, partition, offset: `${Number(message.offset) + 1}` }])
        say(name, 'ok')
      } catch (error) {
        say(name, `error ${error.name}`)
        throw error
      }
    }
  })
}

const actions = {
  consume,
  produce,
  'produce with idempotence': (name) => produce(name, { idempotent: true }),
  'produce without idempotence': (name) => produce(name, { idempotent: false })
}

for await (const line of commands) {
  const [name, ...words] = line.split(' ')
  actions[words.join(' ')](name).catch((error) => say(name, `error ${error.name}`))
}
