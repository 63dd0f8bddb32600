// What the Node programs share: the lines they print. `tests/compat/clients/__init__.py` describes them.

import { createInterface } from 'node:readline'

const [bootstrap, prefix] = process.argv.slice(2)
export const brokers = bootstrap.split(',')
export const topic = `${prefix}.records`
export const group = `${prefix}.group`
// The group whose offsets are committed in transactions.
export const processing = `${prefix}.processing`
export const transactionalId = prefix
export const PATIENCE_MS = 60_000

// Of the first record; each later one is a second younger.
const FIRST_TIMESTAMP = 1_700_000_000_000
export const timestamp = (number) => FIRST_TIMESTAMP + number * 1000

const print = (line) => process.stdout.write(JSON.stringify(line) + '\n')
export const answers = createInterface({ input: process.stdin })[Symbol.asyncIterator]()

export const say = (step, result) => print({ step, result })

// Prints what `call` gives; where it throws, what `describe` makes of that.
export async function run(step, call, describe) {
  try {
    say(step, (await inTime(call())) ?? 'ok')
  } catch (error) {
    say(step, `error ${describe(error)}`)
  }
}

export function inTime(promise) {
  const late = new Promise((_, reject) => {
    setTimeout(() => reject(new Error('nothing came')), PATIENCE_MS).unref()
  })
  return Promise.race([promise, late])
}

// Has something done to the leader of partition 0 ("move" or "kill"); returns once it is.
export async function ask(what) {
  print({ [what]: topic, partition: 0 })
  await answers.next()
}

// Names without the prefix of this program, of those that have it.
export const ours = (names) =>
  names
    .filter((name) => name.startsWith(`${prefix}.`))
    .map((name) => name.slice(prefix.length + 1))
    .sort()

// One record in one line.
export const record = (offset, key, value, header, at) => `${offset} ${key} ${value} codec=${header} ${at}`
