// Starts the test suite's origin server and klatch nodes in front of it, all on loopback.
import { spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const maxWait = 20_000 // process startup timeout in milliseconds

/** Reserves ports until the process exits. It uses the pool and the locks of the Go package internal/sys/reserve. */
export async function reservePorts (count) {
  const firstPort = 20_000
  const poolSize = 6_000
  const start = randomInt(poolSize)
  const ports = []
  for (let i = 0; i < poolSize && ports.length < count; i++) {
    const port = firstPort + (start + i) % poolSize
    const lock = createSocket('udp4').unref()
    const tcp = createServer()
    const udp = createSocket('udp4')
    const free = await listens(lock.bind(port + poolSize, '127.0.0.1')) &&
      await listens(tcp.listen(port, '127.0.0.1')) && await listens(udp.bind(port, '127.0.0.1'))
    const unused = free ? [tcp, udp] : [tcp, udp, lock]
    await Promise.all(unused.map(socket => new Promise(resolve => socket.close(resolve))))
    if (free) ports.push(port)
  }
  if (ports.length < count) throw new Error(`cannot reserve ${count} ports`)
  return ports
}

const listens = socket => once(socket, 'listening').then(() => true, () => false)

/** Starts an origin and nodes that share one store. Returns their addresses and a stop function. */
export async function start ({ klatch, suite, nodes, directory, flags }) {
  const children = []
  const ended = []
  const run = (command, args, options) => {
    const child = spawn(command, args, { stdio: ['ignore', 'ignore', 'inherit'], ...options })
    ended.push(new Promise(resolve => child.once('close', resolve)))
    children.push(child)
  }
  const stop = async () => {
    children.forEach(child => child.kill('SIGTERM'))
    await Promise.all(ended)
  }
  try {
    const [origin, ...ports] = await reservePorts(1 + 4 * nodes)
    run(process.execPath, ['--require', join(import.meta.dirname, 'loopback.cjs'), 'server/server.mjs'], {
      cwd: suite,
      env: { npm_config_protocol: 'http', npm_config_port: String(origin), npm_config_pidfile: join(directory, 'origin.pid') }
    })
    await answers(`http://127.0.0.1:${origin}/`)
    const proxies = []
    for (let i = 0; i < nodes; i++) {
      const [http, admin, gossip, proxy] = ports.slice(4 * i).map(port => `127.0.0.1:${port}`)
      run(klatch, [
        'serve', '--name', `n${i + 1}`, '--http', http, '--admin', admin, '--gossip', gossip, '--join', `127.0.0.1:${ports[2]}`,
        '--store', `sqlite:${join(directory, 'klatch.db')}`, '--log-level', 'error',
        '--proxy', proxy, '--origin', `http://127.0.0.1:${origin}`, '--cache.surrogate', 'klatch', ...flags
      ])
      await answers(`http://${http}/readyz`)
      proxies.push(proxy)
    }
    return { origin: `127.0.0.1:${origin}`, proxies, stop }
  } catch (error) {
    await stop()
    throw error
  }
}

/** Waits until a URL responds successfully. */
export async function answers (url) {
  for (const end = Date.now() + maxWait; ; await sleep(20)) {
    const response = await fetch(url).catch(() => undefined)
    if (response?.ok) return
    if (Date.now() > end) throw new Error(`${url} does not answer: ${response?.status ?? 'no connection'}`)
  }
}
