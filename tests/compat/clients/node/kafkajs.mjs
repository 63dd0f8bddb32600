// The steps with KafkaJS. It compresses with gzip only, unless its user adds codecs.

import kafkajs from 'kafkajs'
import { ask, brokers, group, inTime, ours, processing, record, run, say, timestamp, topic, transactionalId } from './lines.mjs'

const { CompressionTypes, Kafka, logLevel } = kafkajs
const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING })
const admin = kafka.admin()
const producer = kafka.producer()

const describe = (error) => {
  const found = error.errors?.[0] ?? error.cause ?? error
  return found.code ?? found.message
}
const step = (name, call) => run(name, call, describe)

const create = (name, configEntries) =>
  admin
    .createTopics({ topics: [{ topic: name, numPartitions: 2, replicationFactor: 3, configEntries }] })
    .then((isNew) => (isNew ? 'ok' : 'exists'))

async function produce(name, number, compression = CompressionTypes.None) {
  const message = { key: 'key', value: name, headers: { codec: name }, partition: 0, timestamp: `${timestamp(number)}` }
  const [sent] = await producer.send({ topic, acks: -1, compression, messages: [message] })
  return Number(sent.baseOffset)
}

// A member whose messages of a partition can be waited for one by one.
async function join(partition = 0) {
  const consumer = kafka.consumer({ groupId: group, maxWaitTimeInMs: 500 })
  const read = []
  let wake = () => {}
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) say('crashed', describe(payload.error))
  })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await consumer.run({
    autoCommit: false,
    eachMessage: async (found) => {
      if (found.partition === partition) {
        read.push(found.message)
        wake()
      }
    }
  })
  const next = async () => {
    while (read.length === 0) await inTime(new Promise((resolve) => (wake = resolve)))
    return read.shift()
  }
  const seek = async (offset) => {
    consumer.seek({ topic, partition: 0, offset })
    return Number((await next()).offset)
  }
  return { consumer, next, seek }
}

await admin.connect()
await producer.connect()
await step('create topic', () => create(topic, [{ name: 'retention.ms', value: '-1' }]))
await step('create it again', () => create(topic, []))
await step('create with a bad setting', () => create(`${topic}.bad`, [{ name: 'bad', value: '1' }]))
const altered = [
  { name: 'delete.retention.ms', value: '604800000' },
  { name: 'retention.ms', value: '-1' }
]
await step('alter setting', async () => {
  await admin.alterConfigs({ validateOnly: false, resources: [{ type: 2, name: topic, configEntries: altered }] })
})

await step('produce none', () => produce('none', 0))
await step('produce gzip', () => produce('gzip', 1, CompressionTypes.GZIP))

const member = await join()
const texts = []
for (let read = 0; read < 2; read++) {
  const { offset, key, value, headers, timestamp } = await member.next()
  texts.push(record(offset, key, value, headers.codec, timestamp))
}
say('read in a group', texts)
await step('commit', () => member.consumer.commitOffsets([{ topic, partition: 0, offset: '2' }]))
const committed = async () => {
  const [found] = await admin.fetchOffsets({ groupId: group, topics: [topic] })
  return Number(found.partitions.find(({ partition }) => partition === 0).offset)
}
await step('committed', committed)
await step('list topics', async () => ours(await admin.listTopics()))
await step('describe topic', async () => {
  const { topics } = await admin.fetchTopicMetadata({ topics: [topic] })
  return Object.fromEntries(topics[0].partitions.map((each) => [each.partitionId, each.replicas.length]))
})
await step('describe setting', async () => {
  const asked = { type: 2, name: topic, configNames: ['delete.retention.ms'] }
  const { resources } = await admin.describeConfigs({ includeSynonyms: false, resources: [asked] })
  return resources[0].configEntries[0].configValue
})
await step('list groups', async () => ours((await admin.listGroups()).groups.map(({ groupId }) => groupId)))
await step('describe group', async () => {
  const [found] = (await admin.describeGroups([group])).groups
  return `${found.state}, ${found.members.length} member`
})
await step('offsets', async () => {
  const [{ low, high }] = (await admin.fetchTopicOffsets(topic)).filter(({ partition }) => partition === 0)
  const byTime = await admin.fetchTopicOffsetsByTimestamp(topic, timestamp(0) + 500)
  return [low, high, byTime.find(({ partition }) => partition === 0).offset].map(Number)
})

// -2 is the earliest offset; KafkaJS commits it as it is, and its members understand it.
await step('seek to "-2"', () => member.seek('-2'))
await member.next()
await step('seek to 1000', () => member.seek('1000'))
await member.next()

await member.consumer.disconnect()

await step('resetOffsets', () => admin.resetOffsets({ groupId: group, topic, earliest: true }))
await step('committed after resetOffsets', committed)
const again = await join()
await step('read after resetOffsets', async () => Number((await again.next()).offset))
await again.consumer.disconnect()
await step('delete group', async () => {
  await admin.deleteGroups([group])
})

// Writes a record, and commits an offset of what was processed for it.
async function begin(producer, value, offset) {
  const transaction = await producer.transaction()
  await transaction.send({ topic, acks: -1, messages: [{ value, partition: 1 }] })
  const topics = [{ topic, partitions: [{ partition: 0, offset }] }]
  await transaction.sendOffsets({ consumerGroupId: processing, topics })
  return transaction
}
async function transactional() {
  const producer = kafka.producer({ transactionalId, maxInFlightRequests: 1, idempotent: true })
  await producer.connect()
  return producer
}
const zombie = await transactional()
await (await begin(zombie, 'committed', '2')).commit()
await (await begin(zombie, 'aborted', '1')).abort()
const fenced = await begin(zombie, 'of a zombie', '1')
const successor = await transactional()
const transaction = await successor.transaction()
await transaction.send({ topic, acks: -1, messages: [{ value: 'of its successor', partition: 1 }] })
await step('commit of a zombie', () => fenced.commit())
await transaction.commit()
const reader = await join(1)
const read = []
while (read.length < 2) read.push((await reader.next()).value.toString())
say('read committed', read)
await reader.consumer.disconnect()
await step('committed in a transaction', async () => {
  const [found] = await admin.fetchOffsets({ groupId: processing, topics: [topic] })
  return Number(found.partitions.find(({ partition }) => partition === 0).offset)
})
await zombie.disconnect()
await successor.disconnect()

const last = await join()
const reach = async (offset) => {
  let read
  do read = Number((await last.next()).offset)
  while (read < offset)
  return read
}
for (const [number, what] of ['move', 'kill'].entries()) {
  await ask(what)
  await step(`produce after the ${what}`, () => produce(what, 2 + number))
  await step(`read after the ${what}`, () => reach(2 + number))
}
// A member whose coordinator has just died may leave without being heard.
await last.consumer.disconnect()
await step('delete topic', () => admin.deleteTopics({ topics: [topic] }))
await producer.disconnect()
await admin.disconnect()
process.exit(0)
