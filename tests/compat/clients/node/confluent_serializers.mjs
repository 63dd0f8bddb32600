// The serializers of @confluentinc/schemaregistry. `tests/compat/clients/test_serializers.py` describes
// the cases.

import { createRequire } from 'node:module'
import { brokers, run } from './lines.mjs'

const require = createRequire(import.meta.url)
const registry = require('@confluentinc/schemaregistry')
const { createFileRegistry, createMutableRegistry, fromBinary, fromJson } = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')

const HEADER = '__value_schema_id'
const ORDER = { id: 7, item: { name: 'green tea' } }
const NAMES = { AVRO: 'Avro', JSON: 'Json', PROTOBUF: 'Protobuf' }

const bytes = (text) => Buffer.from(text, 'base64')
const files = createFileRegistry(fromBinary(FileDescriptorSetSchema, bytes(process.env.DESCRIPTORS)))

function make(role, format, conf) {
  const client = new registry.SchemaRegistryClient({ baseURLs: brokers })
  return new registry[NAMES[format] + role](client, registry.SerdeType.VALUE, conf)
}

async function write({ topic, format, latest, header }) {
  const conf = { autoRegisterSchemas: !latest, useLatestVersion: latest }
  if (header) conf.schemaIdSerializer = registry.HeaderSchemaIdSerializer
  if (format === 'PROTOBUF') conf.registry = createMutableRegistry(files)
  const value = format === 'PROTOBUF' ? fromJson(files.getMessage('shop.Order'), ORDER) : ORDER
  const headers = {}
  const data = await make('Serializer', format, conf).serialize(topic, value, headers)
  return { data: data.toString('base64'), id: headers[HEADER]?.toString('base64') ?? '' }
}

async function read({ topic, format, data, id }) {
  const headers = id ? { [HEADER]: bytes(id) } : {}
  const order = await make('Deserializer', format, {}).deserialize(topic, bytes(data), headers)
  return { id: order.id, item: { name: order.item.name } }
}

for (const each of JSON.parse(process.env.CASES)) {
  await run(each.topic, () => (each.data ? read(each) : write(each)), String)
}
process.exit(0)
