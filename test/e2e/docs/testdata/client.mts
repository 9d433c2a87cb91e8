// Exercises the client that openapi-typescript generates from docs/openapi.yaml. It compiles only if the spec covers
// everything used here.
import createClient from 'openapi-fetch'
import type { paths } from './schema.js'

/** Creates, changes and deletes a session on the node at baseUrl. */
export async function useSession (baseUrl: string): Promise<void> {
  const client = createClient<paths>({ baseUrl, headers: { 'Klatch-Client': 'test' } })

  const created = await client.POST('/v1/sessions', { body: { attributes: { cart: ['pen'] }, idle: '1h' } })
  if (created.data === undefined) throw new Error(created.error.detail)
  const path = { id: created.data.id }
  const cookie = { 'Klatch-Session': created.data.secret }

  await client.POST('/v1/session/append', { params: { header: cookie }, body: { cart: 'book' } })
  await client.POST('/v1/session/add', { params: { header: cookie }, body: { visits: 2 } })
  const changed = await client.PATCH('/v1/sessions/{id}', { params: { path, query: { conflict: 'strict' } }, body: { name: 'ann' } })
  const attributes = JSON.stringify(changed.data?.attributes)
  if (attributes !== '{"cart":["pen","book"],"name":"ann","visits":2}') throw new Error(`the session has ${attributes}`)

  await client.DELETE('/v1/sessions/{id}', { params: { path } })
  const gone = await client.GET('/v1/sessions/{id}', { params: { path } })
  if (gone.error?.type !== 'urn:klatch:error:session-gone') throw new Error(`a deleted session answers ${gone.response.status}`)
}
