// Runs the public HTTP cache test suite (https://cache-tests.fyi) against klatch and scores it by the suite's rules.
// Every failure must be explained in docs/reference/conformance.md.
//
//   node run.mjs SUITE KLATCH [NODES [FLAG...]]
//
// SUITE is the directory of the http-cache-tests npm package, KLATCH is the binary, and the flags are passed to the
// nodes. With several nodes, each test's requests alternate between two of them. Extra misses are then allowed, but
// incorrect reuse is not.
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'

import { start } from './cluster.mjs'

const [suite, klatch, nodes] = [resolve(process.argv[2]), resolve(process.argv[3]), Number(process.argv[4] ?? 1)]
const flags = process.argv.slice(5)
const load = name => import(pathToFileURL(join(suite, name)))

/**
 * Returns a fetch that alternates each test's requests between two nodes, using the same host name and URL. If a node
 * generates an error response, which the suite would mistake for a cached one, the test is added to refused.
 * Setup requests go directly to the origin. Some tests make the origin send more bytes than it declared, which breaks
 * the next request on that connection.
 */
function alternate ({ origin, proxies }, refused) {
  const fetch = createRequire(join(suite, 'cli.mjs'))('node-fetch')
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
    const response = await fetch(target.href, { ...init, headers: [...(init.headers ?? []), ['Host', 'cache.test']] })
    if (response.status >= 500 && !response.headers.has('Server-Request-Count')) refused.add(test)
    return response
  }
}

/** Runs all tests. Returns each with its score and failure details. */
async function run (cluster) {
  const [{ default: suites }, { default: surrogate }, { runTests, getResults }, { testUUIDs }, { determineTestResult }] = await Promise.all(
    ['tests/index.mjs', 'tests/surrogate-control.mjs', 'client/runner.mjs', 'client/test.mjs', 'lib/display.mjs'].map(load))
  suites.push(surrogate)
  const refused = new Set()
  await runTests(suites, alternate(cluster, refused), false, 'http://cache.test')
  const results = getResults()
  return suites.flatMap(({ tests }) => tests).filter(({ id }) => id in results).map(({ id, kind = 'required' }) => ({
    id,
    kind,
    mark: determineTestResult(suites, id, results)[2],
    wrong: results[id] === true ? undefined : results[id][1],
    refused: refused.has(testUUIDs[id])
  }))
}

/** Prints a single node's failures and totals. Returns the failures. */
function score (tests) {
  const failures = []
  for (const kind of ['required', 'optimal', 'check']) {
    const all = tests.filter(test => test.kind === kind)
    const failed = all.filter(({ mark }) => mark !== '✅' && mark !== 'Y')
    if (kind !== 'check') { // checks are informational and cannot fail
      failed.forEach(({ id, wrong }) => console.log(`${kind} ${id}: ${wrong ?? 'a test that it rests on failed'}`))
      failures.push(...failed)
    }
    console.log(`${kind}: ${all.length - failed.length} of ${all.length}`)
  }
  return failures
}

/** Prints a cluster's missed opportunities for reuse. Returns the tests with incorrect reuse. */
function scoreCluster (tests) {
  const reused = tests.filter(({ kind, wrong, refused }) => kind !== 'check' && wrong?.includes('comes from cache') && !refused)
  const fetched = tests.filter(({ kind, wrong }) => kind === 'optimal' && wrong && !wrong.includes('comes from cache'))
  console.log(`${nodes} nodes fetch anew what one would reuse: ${fetched.map(({ id }) => id).join(' ')}`)
  reused.forEach(({ id, wrong }) => console.log(`reused ${id}: ${wrong}`))
  console.log(`${nodes} nodes: ${reused.length} tests with a response reused that must not be, ${fetched.length} with one that might be and is not`)
  return reused
}

const directory = await mkdtemp(join(tmpdir(), 'klatch-conformance-'))
const cluster = await start({ klatch, suite, nodes, directory, flags })
let failures
try {
  const tests = await run(cluster)
  // With several nodes only incorrect reuse fails, so guard against a run that cached nothing.
  const reused = tests.some(({ kind, mark }) => kind === 'optimal' && mark === '✅')
  if (!reused) throw new Error('no test of cache reuse passed')
  failures = nodes === 1 ? score(tests) : scoreCluster(tests)
} finally {
  await cluster.stop()
  await rm(directory, { recursive: true })
}
const explained = await readFile(join(import.meta.dirname, '../../docs/reference/conformance.md'), 'utf8')
const unexplained = failures.filter(({ id }) => !explained.includes(`\`${id}\``))
unexplained.forEach(({ id }) => console.log(`not explained in docs/reference/conformance.md: ${id}`))
process.exitCode = unexplained.length > 0 ? 1 : 0
