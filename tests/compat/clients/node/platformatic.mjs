// The steps with @platformatic/kafka.

import { Admin, Consumer, Producer, stringDeserializers, stringSerializers } from '@platformatic/kafka'
import { ask, brokers, group, inTime, ours, record, run, say, timestamp, topic, transactionalId } from './lines.mjs'

// It wants Node 22 for this; the rest of what the steps need runs on Node 20 as well.
Promise.withResolvers ??= function () {
  const it = {}
  it.promise = new Promise((resolve, reject) => Object.assign(it, { resolve, reject }))
  return it
}

const options = { clientId: 'steps', bootstrapBrokers: brokers }
const admin = new Admin(options)
const producer = new Producer({ ...options, serializers: stringSerializers })

// The innermost error says what Kafka returned.
function describe(error) {
  const inner = error.errors?.[0] ?? error.cause
  if (inner) return describe(inner)
  return error.apiCode === undefined ? error.message : `${error.apiCode}: ${error.serverErrorMessage ?? ''}`
}
const step = (name, call) => run(name, call, describe)

const create = (name, configs) =>
  admin.createTopics({ topics: [name], partitions: 2, replicas: 3, configs }).then(() => 'ok')

async function produce(name, number, compression = 'none') {
  const message = { topic, partition: 0, key: 'key', value: name, headers: { codec: name }, timestamp: BigInt(timestamp(number)) }
  const { offsets } = await producer.send({ acks: -1, compression, messages: [message] })
  return Number(offsets[0].offset)
}

function join(groupId) {
  return new Consumer({ ...options, groupId, autocommit: false, maxWaitTime: 500, deserializers: stringDeserializers })
}

async function next(stream, partition = 0) {
  for (;;) {
    const { value } = await inTime(stream[Symbol.asyncIterator]().next())
    if (value.partition === partition) return value
  }
}

// Reads partition 0 from this offset on.
async function sought(offset) {
  const consumer = join(`${group}-${offset}`)
  const offsets = [0, 1].map((partition) => ({ topic, partition, offset: partition === 0 ? offset : 0n }))
  const stream = await consumer.consume({ topics: [topic], mode: 'manual', fallbackMode: 'earliest', offsets })
  return { stream, close: () => consumer.close(true) }
}

await step('create topic', () => create(topic, [{ name: 'retention.ms', value: '-1' }]))
await step('create it again', () => create(topic, []))
await step('create with a bad setting', () => create(`${topic}.bad`, [{ name: 'bad', value: '1' }]))
const altered = [{ name: 'delete.retention.ms', value: '604800000', configOperation: 0 }]
await step('alter setting', () =>
  admin.incrementalAlterConfigs({ resources: [{ resourceType: 2, resourceName: topic, configs: altered }] })
)

// It compresses with zstd from Node 22.15 on.
const codecs = ['none', 'gzip', 'snappy', 'lz4']
for (const [number, codec] of codecs.entries()) {
  await step(`produce ${codec}`, () => produce(codec, number, codec))
}

const member = join(group)
const stream = await member.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' })
const texts = []
let last
const written = Number((await admin.listOffsets({ topics: [{ name: topic, partitions: [{ partitionIndex: 0, timestamp: -1n }] }] }))[0].partitions[0].offset)
while (texts.length < written) {
  last = await next(stream)
  texts.push(record(last.offset, last.key, last.value, last.headers.get('codec'), last.timestamp))
}
say('read in a group', texts)
await step('commit', () => last.commit())
await step('committed', async () => {
  const [found] = await admin.listConsumerGroupOffsets({ groups: [group] })
  return found.topics[0].partitions.map(({ committedOffset }) => Number(committedOffset))
})
await step('list topics', async () => ours(await admin.listTopics()))
await step('describe topic', async () => {
  const metadata = await admin.metadata({ topics: [topic] })
  return Object.fromEntries(metadata.topics.get(topic).partitions.map((each, index) => [index, each.replicas.length]))
})
await step('describe setting', async () => {
  const asked = { resourceType: 2, resourceName: topic, configurationKeys: ['delete.retention.ms'] }
  const [found] = await admin.describeConfigs({ resources: [asked] })
  return found.configs[0].value
})
await step('list groups', async () => ours([...(await admin.listGroups()).keys()]))
await step('describe group', async () => {
  const found = (await admin.describeGroups({ groups: [group] })).get(group)
  return `${found.state}, ${found.members.size} member`
})
await step('offsets', async () => {
  const offsets = []
  for (const at of [-2n, -1n, BigInt(timestamp(1) + 500)]) {
    const [found] = await admin.listOffsets({ topics: [{ name: topic, partitions: [{ partitionIndex: 0, timestamp: at }] }] })
    offsets.push(Number(found.partitions[0].offset))
  }
  return offsets
})

// Writes a record, and commits the offset of the message that was processed for it.
async function begin(producer, value, message) {
  const transaction = await producer.beginTransaction()
  await transaction.send({ messages: [{ topic, partition: 1, value }] })
  await transaction.addConsumer(member)
  await transaction.addOffset(message)
  return transaction
}
// A second producer with this id would be refused: both claim to have the producer id 0.
const transactional = new Producer({ ...options, transactionalId, idempotent: true, serializers: stringSerializers })
await (await begin(transactional, 'committed', last)).commit()
await (await begin(transactional, 'aborted', last)).abort()
await (await begin(transactional, 'committed, too', last)).commit()
const committed = await sought(0n)
say('read committed', [(await next(committed.stream, 1)).value, (await next(committed.stream, 1)).value])
await committed.close()

const beyond = await sought(1000n)
await step('seek to 1000', async () => Number((await next(beyond.stream)).offset))
await beyond.close()
let reader = await sought(BigInt(written - 1))
await step('seek to the last', async () => Number((await next(reader.stream)).offset))

// Reads on until this offset. After a change of leader a stream may give records a second time, and
// it ends with an error when the broker dies that it was to ask again: then another one is opened.
async function reach(offset) {
  for (;;) {
    try {
      const found = Number((await next(reader.stream)).offset)
      if (found >= offset) return found
    } catch (error) {
      if (error.message === 'nothing came') throw error
      await reader.close()
      reader = await sought(BigInt(offset))
    }
  }
}

for (const [number, what] of ['move', 'kill'].entries()) {
  await ask(what)
  await step(`produce after the ${what}`, () => produce(what, codecs.length + number))
  await step(`read after the ${what}`, () => reach(codecs.length + number))
}
await reader.close()

await stream.close()
await member.close()
// Where a heartbeat was under way, the consumer has closed without leaving the group.
await admin.removeMembersFromConsumerGroup({ groupId: group }).catch(() => {})
await step('delete group', () => admin.deleteGroups({ groups: [group] }).then(() => 'ok'))
await step('delete topic', () => admin.deleteTopics({ topics: [topic] }))
process.exit(0)
