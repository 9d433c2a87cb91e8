// Runs the client of the public HTTP cache test suite, and prints the results as JSON for conformance_test.go.
//
//   node cache-tests.mjs SUITE ORIGIN PROXY...
//
// SUITE is the directory of the http-cache-tests npm package. The other arguments are addresses.
import { Agent } from 'node:http'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'

const [suite, origin, ...proxies] = process.argv.slice(2)
const load = name => import(pathToFileURL(join(suite, name)))

/**
 * Returns a fetch that alternates each test's requests between two nodes, using the same host name and URL. If a node
 * generates an error response, which the suite would mistake for a cached one, the test is added to refused.
 * Setup requests go directly to the origin. Some tests make the origin send more bytes than it declared, which breaks
 * the next request on that connection.
 */
function alternate (refused) {
  const fetch = createRequire(join(suite, 'cli.mjs'))('node-fetch')
  const agent = process.env.KEEP_ALIVE ? new Agent({ keepAlive: true }) : undefined
  const turns = new Map() // by test
  return async (url, init = {}) => {
    const target = new URL(url)
    if (!target.pathname.startsWith('/test/')) {
      target.host = origin
      return fetch(target.href, init)
    }
    const test = target.pathname.split('/')[2]
    const { first, turn } = turns.get(test) ?? { first: turns.size, turn: 0 }
    turns.set(test, { first, turn: turn + 1 })
    target.host = proxies[(first + turn % 2) % proxies.length]
    const response = await fetch(target.href, { ...init, agent, headers: [...(init.headers ?? []), ['Host', 'cache.test']] })
    if (response.status >= 500 && !response.headers.has('Server-Request-Count')) refused.add(test)
    return response
  }
}

/**
 * Returns a fetch that lets a test begin only while few requests are in flight. In a burst of tests, short-lived
 * responses would expire while the next request is queued.
 */
function paced (fetch) {
  const maxInFlight = 3
  let inFlight = 0
  let queue = Promise.resolve()
  const admit = async () => {
    do await sleep(5)
    while (inFlight >= maxInFlight)
  }
  return async (url, init) => {
    if (new URL(url).pathname.startsWith('/config/')) { // the first request of a test
      queue = queue.then(admit)
      await queue
    }
    inFlight++
    return fetch(url, init).finally(() => inFlight--)
  }
}

/** Runs all tests. Returns each with its score and failure details. */
async function run () {
  const [{ default: suites }, { default: surrogate }, { runTests, getResults }, { testUUIDs }, { determineTestResult }] = await Promise.all(
    ['tests/index.mjs', 'tests/surrogate-control.mjs', 'client/runner.mjs', 'client/test.mjs', 'lib/display.mjs'].map(load))
  suites.push(surrogate)
  const refused = new Set()
  await runTests(suites, paced(alternate(refused)), false, 'http://cache.test', Infinity)
  const results = getResults()
  return suites.flatMap(({ tests }) => tests).filter(({ id }) => id in results).map(({ id, kind = 'required' }) => ({
    id,
    kind,
    passed: ['✅', 'Y'].includes(determineTestResult(suites, id, results)[2]),
    failure: results[id] === true ? undefined : results[id][1],
    refused: refused.has(testUUIDs[id])
  }))
}

console.log(JSON.stringify(await run()))
