// What a user of @platformatic/kafka gets in a cluster with sign-in: see
// `tests/compat/clients/test_security.py`.

import { readFileSync } from 'node:fs'
import { Consumer, Producer, stringDeserializers, stringSerializers } from '@platformatic/kafka'
import { brokers, group, run, topic } from './lines.mjs'

// It wants Node 22 for this; the rest of what the steps need runs on Node 20 as well.
Promise.withResolvers ??= function () {
  const it = {}
  it.promise = new Promise((resolve, reject) => Object.assign(it, { resolve, reject }))
  return it
}

const { KAFKA_SSL_CA_LOCATION: ca, KAFKA_SASL_MECHANISM: mechanism, KAFKA_SASL_USERNAME: username } = process.env

const options = (password = process.env.KAFKA_SASL_PASSWORD) => ({
  clientId: 'security',
  bootstrapBrokers: brokers,
  retries: 2,
  ...(ca && { tls: { ca: [readFileSync(ca, 'utf-8')] } }),
  ...(mechanism && { sasl: { mechanism, username, password, token: password } })
})

async function produce(topic, password) {
  const producer = new Producer({ ...options(password), serializers: stringSerializers })
  try {
    await producer.send({ messages: [{ topic, value: 'value' }] })
  } finally {
    await producer.close(true)
  }
}

async function consume(groupId) {
  const consumer = new Consumer({ ...options(), groupId, maxWaitTime: 500, deserializers: stringDeserializers })
  try {
    const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' })
    const { value } = await stream[Symbol.asyncIterator]().next()
    return value.value
  } finally {
    await consumer.close(true)
  }
}

// The innermost error says what Kafka returned.
function describe(error) {
  const inner = error.errors?.[0] ?? error.cause
  return inner ? describe(inner) : (error.apiId ?? error.message)
}

await run('produce', () => produce(topic), describe)
await run('consume in a group', () => consume(group), describe)
await run('produce to a denied topic', () => produce(`${topic}.denied`), describe)
await run('consume in a denied group', () => consume(`${group}.denied`), describe)
await run('sign in with a wrong password', () => produce(topic, process.env.WRONG_PASSWORD), describe)
process.exit()
