// An Express port of the application in main.go. Usage: node express.mjs PORT REDIS-PORT MILLISECONDS KEY-PREFIX
import { setTimeout as sleep } from 'node:timers/promises'
import { RedisStore } from 'connect-redis'
import express from 'express'
import session from 'express-session'
import { createClient } from 'redis'

const [port, redis, thinking, prefix] = process.argv.slice(2)
const client = await createClient({ url: `redis://127.0.0.1:${redis}` }).connect()
const app = express()
app.use(session({ store: new RedisStore({ client, prefix }), secret: 'test', resave: false, saveUninitialized: false }))
// Skip the "cookie" field added by express-session and the "~v" field added by klatch.
const values = request => Object.keys(request.session).filter(name => name !== 'cookie' && name !== '~v')
app.get('/set', async (request, response) => {
  await sleep(Number(thinking))
  request.session[request.query.name] = 'value'
  response.end()
})
app.get('/get', (request, response) => response.end(request.session[request.query.name]))
app.get('/count', (request, response) => response.end(String(values(request).length)))
app.listen(Number(port), '127.0.0.1')
