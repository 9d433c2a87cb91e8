// The test application on Express, for each generation of connect-redis. Usage: node express.mjs PORT REDIS-PORT
import { setTimeout as sleep } from 'node:timers/promises'
import RedisStore7 from 'connect-redis-7'
import { RedisStore as RedisStore8 } from 'connect-redis-8'
import { RedisStore as RedisStore9 } from 'connect-redis-9'
import express from 'express'
import session from 'express-session'
import Redis from 'ioredis'
import { createClient } from 'redis'
import { createClient as createClient4 } from 'redis-4'

const [port, redis] = process.argv.slice(2)
const url = `redis://127.0.0.1:${redis}`

async function connect(client) {
  client.on('error', () => {}) // the client reconnects automatically
  return client.connect()
}

const generations = {
  7: async () => new RedisStore7({ client: await connect(createClient4({ url })) }),
  8: async () => new RedisStore8({ client: new Redis(url).on('error', () => {}) }),
  9: async () => new RedisStore9({ client: await connect(createClient({ url })) }),
}

// Without an explicit save, express-session responds with 200 even if saving fails.
function application(store) {
  const app = express()
  app.use(session({ store, secret: 'test', resave: false, saveUninitialized: false }))
  app.get('/login', (request, response, next) => {
    request.session.regenerate(error => {
      if (error) return next(error)
      request.session.user = request.query.user
      request.session.save(error => error ? next(error) : response.end())
    })
  })
  app.get('/count', async (request, response, next) => {
    const { name, work } = request.query
    await sleep(Number(work))
    request.session[name] = (request.session[name] ?? 0) + 1
    request.session.save(error => error ? next(error) : response.end(String(request.session[name])))
  })
  app.get('/look', (request, response) => response.end(`${request.session[request.query.name] ?? 0} ${request.session.user ?? ''}`))
  app.get('/logout', (request, response, next) => request.session.destroy(error => error ? next(error) : response.end()))
  app.use((error, request, response, next) => response.status(500).end(error.message))
  return app
}

// Each application rotates through three connections, like three processes behind a load balancer.
const site = express()
for (const [generation, store] of Object.entries(generations)) {
  const copies = []
  for (let i = 0; i < 3; i++) copies.push(application(await store()))
  let next = 0
  site.use(`/${generation}`, (request, response, skip) => copies[next++ % copies.length](request, response, skip))
}
site.listen(Number(port), '127.0.0.1')
