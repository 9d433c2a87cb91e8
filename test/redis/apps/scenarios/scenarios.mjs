// Scenarios for Node.js libraries. test/e2e/redis/scenarios_test.go describes the protocol.
// Usage: node scenarios.mjs SCENARIO
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import Redis from 'ioredis'

function expect(what, got, want) {
  if (!isDeepStrictEqual(got, want)) throw new Error(`${what} = ${JSON.stringify(got)}, want ${JSON.stringify(want)}`)
}

// perPort returns a function that creates one value for each port, and keeps it for later rounds.
function perPort(create) {
  const values = {}
  return (port) => (values[port] ??= create(Number(port)))
}

// A round fails if a connection closes, because ioredis then resends commands and misses published messages.
let abortRound
function connect(options) {
  return new Redis({ host: '127.0.0.1', ...options })
    .on('error', (error) => console.error(error.message))
    .on('close', () => abortRound('connection closed'))
}
const client = perPort((port) => connect({ port }))

// until polls a condition. The test bounds the wait.
async function until(condition) {
  while (!(await condition())) await sleep(20)
}

// chat starts a socket.io server with one connected client.
const chat = perPort(async (port) => {
  const [{ Server }, { createAdapter }, { io }] = await Promise.all(
    ['socket.io', '@socket.io/redis-adapter', 'socket.io-client'].map((name) => import(name)))
  const http = createServer().listen(0, '127.0.0.1')
  await once(http, 'listening')
  const redis = [connect({ port }), connect({ port })]
  const server = new Server(http, { adapter: createAdapter(...redis, { requestsTimeout: 30_000 }) })
  const browser = io(`http://127.0.0.1:${http.address().port}`, { transports: ['websocket'] })
  await once(browser, 'connect')
  browser.on('question', (reply) => reply(port))
  return { server, browser, redis }
})

const cachingClient = perPort(async (port) => {
  const { createClient } = await import('redis')
  return createClient({ url: `redis://127.0.0.1:${port}`, RESP: 3, clientSideCache: {} })
    .on('error', (error) => abortRound(`connection closed: ${error.message}`))
    .connect()
})

let sentinel

const scenarios = {
  async socketio(id, ...ports) {
    const [a, b] = await Promise.all(ports.map(chat))
    await Promise.all([...a.redis, ...b.redis].map((redis) => redis.ping())) // follows the subscriptions
    const received = []
    b.browser.on(id, (n) => received.push(n))
    a.server.socketsJoin(id)
    const sent = [...Array(20).keys()]
    for (const n of sent) a.server.to(id).emit(id, n)
    await until(() => received.includes(sent.at(-1)))
    expect('broadcasts to a room', received, sent)
    // These ask PUBSUB NUMSUB how many servers must respond.
    await until(async () => (await a.server.of('/').adapter.serverCount()) === 2)
    const sockets = await a.server.in(id).fetchSockets()
    expect('fetchSockets', sockets.map((s) => s.id).sort(), [a.browser.id, b.browser.id].sort())
    const replies = await a.server.timeout(30_000).emitWithAck('question')
    expect('acknowledgments', replies.sort(), ports.map(Number).sort())
  },

  async tracking(id, ...ports) {
    const [reader, writer] = await Promise.all(ports.map(cachingClient))
    const hits = () => reader.clientSideCache.stats().hitCount
    // Entries have no TTL, so only an invalidation can reveal a change.
    for (const [change, want] of [
      [() => writer.set(id, 'one'), 'one'],
      [() => writer.del(id), null],
      [() => reader.set(id, 'two'), 'two'],
      [() => writer.pExpire(id, 200), null],
    ]) {
      const before = hits()
      await until(() => reader.get(id).then(() => hits() > before))
      await change()
      await until(async () => (await reader.get(id)) === want)
    }
  },

  async sentinel(id, port) {
    const sentinels = process.env.SENTINELS.split(' ').map((port) => ({ host: '127.0.0.1', port: Number(port) }))
    sentinel ??= connect({ sentinels, name: 'mymaster' })
    expect('set', await sentinel.set(id, 'one', 'EX', 600), 'OK')
    expect('getset through another connection', await client(port).getset(id, 'two'), 'one')
    expect('getdel', await sentinel.getdel(id), 'two')
  },

  async limiter(id, ...ports) {
    const { RateLimiterRedis } = await import('rate-limiter-flexible')
    const [a, b] = ports.map((port) => new RateLimiterRedis({ storeClient: client(port), points: 5, duration: 600 }))
    const results = await Promise.allSettled([a, b, a, b, a, b, a, b].map((limiter) => limiter.consume(id)))
    for (const { reason } of results) if (reason instanceof Error) throw reason
    expect('admitted', results.filter((r) => r.status === 'fulfilled').length, 5)
    expect('consumed', (await b.get(id)).consumedPoints, 8)
    await a.delete(id)
    expect('remaining after delete', (await b.consume(id)).remainingPoints, 4)
  },

  async semaphore(id, ...ports) {
    const { Mutex, Semaphore } = await import('redis-semaphore')
    const options = { lockTimeout: 600_000, acquireAttemptsLimit: 1, refreshInterval: 0 }
    const clients = [...ports, ...ports].map(client)
    for (const [limit, locks] of [
      [1, clients.map((redis) => new Mutex(redis, id, options))],
      [2, clients.map((redis) => new Semaphore(redis, id, 2, options))],
    ]) {
      const held = await Promise.all(locks.map((lock) => lock.tryAcquire()))
      expect('holders', held.filter(Boolean).length, limit)
      await locks[held.indexOf(true)].release()
      expect('acquire after release', await locks[held.indexOf(false)].tryAcquire(), true)
    }
  },
}

for await (const line of createInterface({ input: process.stdin })) {
  const result = await new Promise((resolve) => {
    abortRound = resolve
    scenarios[process.argv[2]](...line.split(' ')).then(() => 'ok', String).then(resolve)
  })
  console.log(result.replaceAll('\n', ' '))
}
process.exit()
