// Starts a node and runs a client against it. Usage: node run.mjs KLATCH CLIENT
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'

import { answers, reservePorts } from '../conformance/cluster.mjs'

const [klatch, client] = process.argv.slice(2).map(path => resolve(path))
const { useSession } = await import(pathToFileURL(client))
const [http, admin, gossip] = (await reservePorts(3)).map(port => `127.0.0.1:${port}`)
const node = spawn(klatch, ['serve', '--store', 'memory:', '--http', http, '--admin', admin, '--gossip', gossip, '--log-level', 'error'], { stdio: 'inherit' })
const ended = once(node, 'close')
try {
  await answers(`http://${http}/readyz`)
  await useSession(`http://${http}`)
} finally {
  node.kill()
  await ended
}
