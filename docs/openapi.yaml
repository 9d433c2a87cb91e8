openapi: 3.1.0
info:
  title: klatch
  version: "1"
  license: { name: Apache 2.0, identifier: Apache-2.0 }
  description: |
    Distributed sessions and small documents for load-balanced web applications.

    **Listeners.** `/v1/cluster`, `/v1/tenants`, `/v1/keyring`, `/v1/overview`, `/v1/store/backup`, `/debug/pprof`,
    `/v1/explain`, `/metrics` and the paged listings are served only on the admin listener (`--admin`). `/healthz` and
    `/readyz` are served on every listener and need no token. All other paths are served on both the public listener
    (`--http`) and the admin listener.

    **Authentication.** If the node has a token file (`--api-tokens`), send `Authorization: Bearer TOKEN`. Each
    operation's `security` field gives the required scope. The scopes are metrics, read, write and admin, and each
    includes the preceding ones. Node and cluster operations require a scope that covers all tenants. A missing token
    results in 401, and an insufficient scope in 403. The admin listener logs an audit line for every write, and for
    every read of a session, a document or a backup.

    Without a token file, a GET for stored data needs a header whose name starts with `Klatch-`, or it receives 403.
    So let a generated client send `Klatch-Client`, with any name, in all requests.

    **Tenants.** The public listener selects the tenant by host. The admin listener uses the `Klatch-Tenant` header and
    falls back to the default tenant. Requests over a tenant's limits receive 429 with `Retry-After`. If the nodes
    reject unknown hosts, those receive 421. So does a request whose `Klatch-Member` header is not the node's `id`.

    **Formats.** Versions are decimal strings, because JavaScript numbers cannot represent 64-bit integers. Durations
    are strings such as `"30m"`, a number of seconds, or `"never"`. Timestamps use RFC 3339. Unknown query parameters
    are rejected.

    **Responses.** Errors are problem details (RFC 9457) with a `type` of `urn:klatch:error:NAME`. `Klatch-Node`
    identifies the responding node. A malformed request line, or headers larger than 64 KiB, produce a plain-text error.
servers:
  - { url: "http://127.0.0.1:7070", description: A local node. }
  - { url: "http://127.0.0.1:7071", description: "The admin listener (`--admin`)." }
security: []
paths:
  /v1/sessions:
    parameters: [{ $ref: "#/components/parameters/Application" }]
    get:
      operationId: listSessions
      security: [{ token: [admin] }]
      summary: List live sessions by ID, without their attributes
      description: Admin listener only. Listing does not reset idle timeouts.
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - { name: user, in: query, description: Read only the sessions of this user., schema: { type: string } }
        - name: minAge
          in: query
          description: The minimum time since creation.
          schema: { $ref: "#/components/schemas/Duration" }
        - name: maxAge
          in: query
          description: The maximum time since creation. It must not be less than `minAge`.
          schema: { $ref: "#/components/schemas/Duration" }
        - { name: minBytes, in: query, description: The minimum stored size., schema: { type: integer, minimum: 1 } }
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/Cursor"
      responses:
        "200":
          description: One page of sessions.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Page"
                  - type: object
                    required: [sessions]
                    properties:
                      sessions: { type: array, items: { $ref: "#/components/schemas/SessionSummary" } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    post:
      operationId: createSession
      security: [{ token: [write] }]
      summary: Create a session
      description: >-
        Only inserts. A `secret` that another request has used results in 409 `session-exists`. To keep logouts final,
        that lasts for up to eleven minutes after its session has ended. Keep data whose IDs are reused on the Redis
        port.
      parameters:
        - name: Klatch-Session
          in: header
          description: The browser's cookie. With `user`, its session ends. Without, 409 if a login has replaced it.
          schema: { type: string }
        - $ref: "#/components/parameters/Proof"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/Confirm"
        - $ref: "#/components/parameters/Prefer"
      requestBody: &change
        content:
          application/json: { schema: { $ref: "#/components/schemas/Change" } }
          application/vnd.klatch.session: { schema: { $ref: "#/components/schemas/WithBinary" } }
      responses:
        "201":
          description: |
            The session was created. `Location` is its URL and `ETag` its version. The secret is not returned again.
          headers:
            Location: { schema: { type: string } }
            ETag: { schema: { type: string } }
            Klatch-Set-Cookie: { $ref: "#/components/headers/SetCookie" }
            Klatch-Proof: { $ref: "#/components/headers/Proof" }
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Session"
                  - type: object
                    required: [secret]
                    properties: { secret: { type: string, description: The secret part of the session cookie. } }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "413": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/sessions/{id}:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
      - $ref: "#/components/parameters/Application"
    get: &getSession
      operationId: getSession
      security: [{ token: [read] }]
      summary: Read a session
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/Passive"
        - $ref: "#/components/parameters/After"
        - $ref: "#/components/parameters/Proof"
        - $ref: "#/components/parameters/CacheCheck"
        - { name: If-None-Match, in: header, schema: { type: string } }
      responses:
        "200":
          description: The session.
          headers: &sessionHeaders
            ETag: { schema: { type: string } }
            Klatch-Proof: { $ref: "#/components/headers/Proof" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Session" } } }
        "304": { description: The current version matches `If-None-Match`. }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    patch: &updateSession
      operationId: updateSession
      security: [{ token: [write] }]
      summary: Update session attributes
      description: |
        Applies a JSON merge patch (RFC 7396) to the attributes. For example, `{"name": "ann"}` sets one attribute and
        preserves the rest. `null` removes an attribute; to store a null, use `save`. The patch applies to the latest
        revision. A body of the form `{"attributes": {…}}` is rejected.
      parameters: &changeParameters
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/Conflict"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/Passive"
        - $ref: "#/components/parameters/After"
        - $ref: "#/components/parameters/Lock"
        - $ref: "#/components/parameters/Release"
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/Confirm"
        - $ref: "#/components/parameters/Proof"
        - $ref: "#/components/parameters/Prefer"
      requestBody:
        required: true
        content: { application/merge-patch+json: { schema: { $ref: "#/components/schemas/Attributes" } } }
      responses: &changeResponses
        "200":
          description: The updated session.
          headers: *sessionHeaders
          content: { application/json: { schema: { $ref: "#/components/schemas/Session" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "412": { $ref: "#/components/responses/Problem" }
        "413": { $ref: "#/components/responses/Problem" }
        "423": { $ref: "#/components/responses/Locked" }
        "503": { $ref: "#/components/responses/Problem" }
    put: &replaceSession
      operationId: replaceSession
      security: [{ token: [write] }]
      summary: Replace all attributes
      description: Attributes that are absent from the body are removed.
      parameters: *changeParameters
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Attributes" } } }
      responses: *changeResponses
    delete: &deleteSession
      operationId: deleteSession
      security: [{ token: [write] }]
      summary: Destroy a session on all nodes
      parameters:
        - name: handled
          in: query
          description: Claim the session from its listener, and respond 404 unless this call ends it.
          schema: { type: boolean }
        - $ref: "#/components/parameters/Confirm"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/Proof"
      responses:
        "204":
          description: |
            The session was destroyed or did not exist. Only the nodes in `Klatch-Unconfirmed` may still serve it.
          headers:
            Klatch-Receipt: { description: The claim to acknowledge after `handled`., schema: { type: string } }
            Klatch-Last-Version:
              description: |
                The version that this call has ended. Absent if the session had ended, had a new ID, or was locked by
                anyone but the caller's `Klatch-Lock`, and with `Idempotency-Key`.
              schema: { $ref: "#/components/schemas/Version" }
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { description: The session does not exist. Returned only with `If-Match` or `handled`. }
        "412": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/sessions/{id}/save:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
      - $ref: "#/components/parameters/Application"
    post: &saveSession
      operationId: saveSession
      security: [{ token: [write] }]
      summary: Change a session's attributes, timeouts and user atomically
      description: Never creates a session.
      parameters: *changeParameters
      requestBody: *change
      responses: *changeResponses
  /v1/sessions/{id}/add:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
      - $ref: "#/components/parameters/Application"
    post: &addToSession
      operationId: addToSession
      security: [{ token: [write] }]
      summary: Increment counters
      description: |
        Atomically adds to each attribute in the body, such as `{"visits": 1}`. Concurrent increments are never lost,
        even across nodes. A missing or non-integer attribute is treated as 0.
      parameters: *changeParameters
      requestBody:
        required: true
        content:
          application/json: { schema: { type: object, additionalProperties: { type: integer, format: int64 } } }
      responses: *changeResponses
  /v1/sessions/{id}/append:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
      - $ref: "#/components/parameters/Application"
    post: &appendToSession
      operationId: appendToSession
      security: [{ token: [write] }]
      summary: Append to lists
      description: |
        Atomically appends one item to each attribute in the body, such as `{"cart": "book"}`. Concurrent appends are
        never lost, even across nodes. A missing or non-array attribute is treated as an empty list.
      parameters: *changeParameters
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Attributes" } } }
      responses: *changeResponses
  /v1/members:
    get:
      operationId: listMembers
      security: [{ token: [read] }]
      summary: List the live nodes that serve this API
      description: For discovery; see docs/contributing/clients.md. During a store outage, it is the last known list.
      responses:
        "200":
          description: The nodes. Loopback addresses are listed only to callers on the same host.
          content:
            application/json:
              schema:
                type: object
                required: [members]
                properties:
                  members:
                    type: array
                    items:
                      type: object
                      required: [name, id, address, host]
                      properties:
                        name: { type: string }
                        id: { type: string, description: What the node's `/readyz` must return. }
                        address: { type: string, description: "`HOST:PORT`" }
                        host: { type: string, description: The `Host` header with which this request arrived. }
                        serverName: { type: string, description: The name to verify its TLS certificate for. }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/socket:
    get:
      operationId: openSocket
      security: [{ token: [read] }]
      summary: Open a WebSocket that carries calls of this API
      description: >-
        A WebSocket handshake (RFC 6455) with the subprotocol `klatch.v1`. Each message is a request or a response: a
        `MessageHead` on one line, followed by the body. See docs/contributing/clients.md.
      responses:
        "101":
          description: The socket is open. The schema describes the first line of each message.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/MessageHead" }
        "400": { $ref: "#/components/responses/Problem" }
        "403": { $ref: "#/components/responses/Problem" }
  /v1/listeners/{name}/claims:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string } }
    post:
      operationId: claimEndedSessions
      security: [{ token: [write] }]
      summary: Reserve up to 32 of a listener's ended sessions for one minute
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                sessions:
                  type: array
                  maxItems: 1000
                  items: { type: string }
                  description: The IDs of the only sessions to claim, if they have ended.
                headStart:
                  $ref: "#/components/schemas/Duration"
                  description: Skip the sessions that have ended less than this long ago. At most 10 minutes.
      responses:
        "200":
          description: The last state of each session.
          content:
            application/json:
              schema:
                type: object
                properties:
                  more: { type: boolean, description: Whether to call again at once. }
                  gone:
                    type: array
                    items: { type: string }
                    description: Those of `sessions` that are missing, or have ended and cannot be claimed now.
                  claims:
                    type: array
                    items:
                      type: object
                      properties:
                        receipt: { type: string }
                        session: { $ref: "#/components/schemas/Session" }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/listeners/{name}/claims/{receipt}:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string } }
      - { name: receipt, in: path, required: true, schema: { type: string } }
    delete:
      operationId: acknowledgeClaim
      security: [{ token: [write] }]
      summary: Remove a claimed session from the listener
      responses:
        "204": { description: The claim no longer exists. }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/users:
    parameters: [{ $ref: "#/components/parameters/Application" }]
    get:
      operationId: listUsers
      security: [{ token: [admin] }]
      summary: List the users who have live sessions, by name
      description: Admin listener only. Listing does not reset idle timeouts.
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/Cursor"
      responses:
        "200":
          description: One page of users.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Page"
                  - type: object
                    required: [users]
                    properties:
                      users: { type: array, items: { $ref: "#/components/schemas/UserSummary" } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/users/{name}/sessions:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string, maxLength: 256 } }
      - $ref: "#/components/parameters/Application"
    get:
      operationId: listUserSessions
      security: [{ token: [read] }]
      summary: List a user's live sessions, oldest first
      responses:
        "200":
          description: The user's sessions, or an empty list for an unknown user.
          content:
            application/json:
              schema:
                type: object
                properties:
                  user: { type: string }
                  sessions:
                    type: array
                    items:
                      type: object
                      properties:
                        id: { type: string }
                        label: { type: string }
                        bound: { type: string, format: date-time, description: The login time. }
                        lastAccess: { type: string, format: date-time }
                        route: { type: string, description: The node that last saved the session. }
                        application: { type: string, description: Absent if the session has none. }
        "503": { $ref: "#/components/responses/Problem" }
    delete:
      operationId: deleteUserSessions
      security: [{ token: [write] }]
      summary: Revoke all of a user's sessions on all nodes
      description: |
        Also ends the user's remember tokens. With `Klatch-Application`, it spares only what other applications have.
        Costs one write regardless of the number of sessions. Later logins are unaffected. Of the web requests that have
        read one of the sessions, only the one whose proof comes with this call can log in as the user again.
      parameters:
        - name: also
          in: query
          description: Other applications in which to revoke the user's sessions too. Each costs one more write.
          schema: { type: array, maxItems: 64, items: { type: string } }
        - $ref: "#/components/parameters/Proof"
        - $ref: "#/components/parameters/Confirm"
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "204":
          description: The sessions were revoked.
          headers:
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/applications/{name}/sessions:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string, maxLength: 256 } }
    delete:
      operationId: deleteApplicationSessions
      security: [{ token: [write] }]
      summary: End one page of an application's sessions
      description: |
        Repeat the call with each `next` as the `cursor`. It scans the tenant's sessions, so one that begins or is
        rotated meanwhile may remain.
      parameters:
        - $ref: "#/components/parameters/Cursor"
      responses:
        "200":
          description: The page's sessions have ended.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Page" } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/sessions/{id}/lock:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
      - $ref: "#/components/parameters/Application"
    post: &acquireLock
      operationId: acquireLock
      security: [{ token: [write] }]
      summary: Acquire a session's write lock
      description: |
        Blocks while another client holds the lock. The lock expires after `ttl` unless renewed. Other clients can still
        read and delete the session.
      parameters:
        - $ref: "#/components/parameters/CacheCheck"
        - $ref: "#/components/parameters/Passive"
        - $ref: "#/components/parameters/After"
        - $ref: "#/components/parameters/Proof"
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                ttl:
                  $ref: "#/components/schemas/Duration"
                  description: "Lock duration, from 100ms to 10m. Default: 30s."
                wait:
                  $ref: "#/components/schemas/Duration"
                  description: "Lock wait timeout, at most 1m; 0 fails immediately. Default: `session.lock-wait`."
      responses:
        "200":
          description: The lock was acquired. The response contains its token and the session.
          headers:
            ETag: { schema: { type: string } }
            Klatch-Proof: { $ref: "#/components/headers/Proof" }
            Klatch-Lock: { description: The lock's fencing token., schema: { $ref: "#/components/schemas/Version" } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Lock" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "423": { $ref: "#/components/responses/Locked" }
        "503": { $ref: "#/components/responses/Problem" }
    put: &renewLock
      operationId: renewLock
      security: [{ token: [write] }]
      summary: Renew a lock on any node
      parameters:
        - $ref: "#/components/parameters/Passive"
        - $ref: "#/components/parameters/HeldLock"
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                ttl:
                  $ref: "#/components/schemas/Duration"
                  description: "New lock duration, measured from now. Default: 30s."
      responses:
        "200":
          description: The lock was renewed. Its token is unchanged.
          headers: { Klatch-Lock: { schema: { $ref: "#/components/schemas/Version" } } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Lock" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    delete: &releaseLock
      operationId: releaseLock
      security: [{ token: [write] }]
      summary: Release a lock on any node
      parameters:
        - $ref: "#/components/parameters/HeldLock"
      responses:
        "204": { description: The lock was released. }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/session:
    description: |
      The session identified by a browser's cookie. Send the cookie's value in `Klatch-Session`; the operations are
      otherwise the same as for `/v1/sessions/{id}`. If a response includes `Klatch-Set-Cookie`, forward its value to
      the browser as `Set-Cookie`.
    parameters:
      - $ref: "#/components/parameters/Session"
      - $ref: "#/components/parameters/Application"
      - $ref: "#/components/parameters/Action"
      - $ref: "#/components/parameters/Turn"
    get: { <<: *getSession, operationId: getCurrentSession }
    patch: { <<: *updateSession, operationId: updateCurrentSession }
    put: { <<: *replaceSession, operationId: replaceCurrentSession }
    delete: { <<: *deleteSession, operationId: deleteCurrentSession }
  /v1/session/save:
    parameters:
      - $ref: "#/components/parameters/Session"
      - $ref: "#/components/parameters/Application"
      - $ref: "#/components/parameters/Action"
      - $ref: "#/components/parameters/Turn"
    post: { <<: *saveSession, operationId: saveCurrentSession }
  /v1/session/add:
    parameters: [{ $ref: "#/components/parameters/Session" }, { $ref: "#/components/parameters/Application" }]
    post: { <<: *addToSession, operationId: addToCurrentSession }
  /v1/session/append:
    parameters: [{ $ref: "#/components/parameters/Session" }, { $ref: "#/components/parameters/Application" }]
    post: { <<: *appendToSession, operationId: appendToCurrentSession }
  /v1/session/lock:
    parameters: [{ $ref: "#/components/parameters/Session" }, { $ref: "#/components/parameters/Application" }]
    post: { <<: *acquireLock, operationId: acquireCurrentLock }
    put: { <<: *renewLock, operationId: renewCurrentLock }
    delete: { <<: *releaseLock, operationId: releaseCurrentLock }
  /v1/session/turn:
    parameters: [{ $ref: "#/components/parameters/Session" }, { $ref: "#/components/parameters/Application" }]
    delete:
      operationId: returnTurn
      security: [{ token: [write] }]
      summary: End the turn of an action that has not ended it with a save
      parameters:
        - { $ref: "#/components/parameters/Action" }
        - { $ref: "#/components/parameters/Turn" }
      responses:
        "204": { description: "The turn has ended, or its time was up." }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
  /v1/session/rotate:
    parameters:
      - $ref: "#/components/parameters/Session"
      - $ref: "#/components/parameters/Application"
      - $ref: "#/components/parameters/Action"
      - $ref: "#/components/parameters/Turn"
    post:
      operationId: rotateCurrentSession
      security: [{ token: [write] }]
      summary: Rotate a session's secret and ID
      description: |
        Call this at every login to prevent session fixation, with the name in `user`. A login succeeds even if the old
        session has ended. It starts empty then, or if the session had a different user. The new secret is returned only
        in `Klatch-Set-Cookie`. For ten seconds, a request can still save with the old cookie and the `Klatch-Proof` of a
        read that preceded the rotation. Without that proof, the old cookie has no session. A login that would undo
        another request's logout fails with 409 `session-logged-out`.
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/After"
        - $ref: "#/components/parameters/Lock"
        - $ref: "#/components/parameters/Release"
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/Confirm"
        - $ref: "#/components/parameters/Proof"
        - $ref: "#/components/parameters/Prefer"
      requestBody: *change
      responses:
        "200":
          description: The session with its new ID.
          headers:
            ETag: { schema: { type: string } }
            Location: { schema: { type: string } }
            Klatch-Set-Cookie: { $ref: "#/components/headers/SetCookie" }
            Klatch-Proof: { $ref: "#/components/headers/Proof" }
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Session" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "423": { $ref: "#/components/responses/Locked" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/session/remember:
    parameters: [{ $ref: "#/components/parameters/Session" }, { $ref: "#/components/parameters/Application" }]
    put:
      operationId: rememberCurrentSession
      security: [{ token: [write] }]
      summary: Link a logged-in session to a remember token
      description: |
        The token ends with any logout or revocation of the session, but not with its expiry. It replaces the session's
        previous token. Without `idle`, the token must exist, and have just logged the session in. If it has ended, the
        node ends the session too, and responds with 409 `session-logged-out`.
      parameters:
        - $ref: "#/components/parameters/Proof"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [token]
              properties:
                token: { type: string, pattern: "^[A-Za-z0-9_-]{22,128}$", description: At least 128 random bits. }
                idle: { $ref: "#/components/schemas/Duration", description: Creates the token with this timeout. }
      responses:
        "204": { description: The session is linked to the token. }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/remember:
    parameters: [{ $ref: "#/components/parameters/RememberToken" }, { $ref: "#/components/parameters/Application" }]
    get:
      operationId: getRememberToken
      security: [{ token: [read] }]
      summary: Check a remember token, and restart its idle timeout
      responses:
        "200":
          description: The token may log its user in.
          content:
            application/json:
              schema:
                type: object
                properties:
                  user: { type: string }
                  idle: { $ref: "#/components/schemas/Duration" }
        "404": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    delete:
      operationId: deleteRememberToken
      security: [{ token: [write] }]
      summary: End a remember token
      responses:
        "204": { description: "The token has ended, or did not exist." }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/documents:
    get:
      operationId: listDocuments
      security: [{ token: [admin] }]
      summary: List documents, without their bodies
      description: Admin listener only.
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/Cursor"
      responses:
        "200":
          description: One page of documents.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Page"
                  - type: object
                    required: [documents]
                    properties:
                      documents: { type: array, items: { $ref: "#/components/schemas/DocumentSummary" } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/documents/{id}:
    parameters:
      - name: id
        in: path
        required: true
        description: |
          A client-chosen ID of 1 to 1024 bytes. Percent-encode everything except letters, digits and `-_.~`; for
          example, a slash is `%2F`.
        schema: { type: string, minLength: 1 }
    get:
      operationId: getDocument
      security: [{ token: [read] }]
      summary: Read a document
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/After"
        - { name: If-None-Match, in: header, schema: { type: string } }
      responses:
        "200":
          description: The document, with its stored content type.
          headers: { ETag: { schema: { type: string } } }
          content: { "*/*": { schema: {} } }
        "304": { description: The current version matches `If-None-Match`. }
        "400": { $ref: "#/components/responses/Problem" }
        "404":
          description: The document does not exist (`document-gone`).
          headers: { Klatch-After: { $ref: "#/components/headers/End" } }
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        "503": { $ref: "#/components/responses/Problem" }
    put:
      operationId: putDocument
      security: [{ token: [write] }]
      summary: Create or replace a document
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IfMatch"
        - name: If-None-Match
          in: header
          description: "With `*`, the request fails with 412 if the resource already exists."
          schema: { const: "*" }
        - name: ttl
          in: query
          description: "Time to live, from one second to 100 years. Default: no expiry."
          schema: { $ref: "#/components/schemas/Duration" }
      requestBody:
        description: |
          Arbitrary bytes, stored with their `Content-Type` (at most 256 bytes; default `application/octet-stream`).
        content: { "*/*": { schema: {} } }
      responses:
        "200":
          description: Replaced.
          headers: { ETag: { schema: { type: string } } }
        "201":
          description: Created.
          headers: { ETag: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/Problem" }
        "412": { $ref: "#/components/responses/Problem" }
        "413": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    delete:
      operationId: deleteDocument
      security: [{ token: [write] }]
      summary: Delete a document on all nodes
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IfMatch"
      responses:
        "204":
          description: |
            The document was deleted or did not exist. Only the nodes in `Klatch-Unconfirmed` may still serve it.
          headers:
            Klatch-After: { $ref: "#/components/headers/End" }
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
        "400": { $ref: "#/components/responses/Problem" }
        "412": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/transactions:
    post:
      operationId: transact
      security: [{ token: [write] }]
      summary: Write several documents atomically
      description: |
        Applies all writes if every condition holds at commit time, and none otherwise. A transaction can include up to
        60 documents, each appearing once in either `reads` or `writes`. The body is limited to eight times
        `session.max-bytes` or 20 MiB, whichever is smaller.
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                reads:
                  type: array
                  description: Documents that are checked but not modified. Each requires a condition.
                  items:
                    type: object
                    required: [document]
                    additionalProperties: false
                    properties:
                      document: { $ref: "#/components/schemas/DocumentID" }
                      ifMatch: { $ref: "#/components/schemas/DocumentIfMatch" }
                      ifNoneMatch: { $ref: "#/components/schemas/DocumentIfNoneMatch" }
                writes:
                  type: array
                  items:
                    type: object
                    description: A write or delete. Requires one of `json`, `base64` and `delete`.
                    required: [document]
                    additionalProperties: false
                    properties:
                      document: { $ref: "#/components/schemas/DocumentID" }
                      ifMatch: { $ref: "#/components/schemas/DocumentIfMatch" }
                      ifNoneMatch: { $ref: "#/components/schemas/DocumentIfNoneMatch" }
                      json: { description: "The new content as any JSON value, stored verbatim." }
                      base64:
                        type: string
                        contentEncoding: base64
                        description: "The new content, if it is not JSON."
                      contentType:
                        type: string
                        maxLength: 256
                        description: "Default: application/json for `json`, application/octet-stream for `base64`."
                      ttl: { $ref: "#/components/schemas/Duration" }
                      delete: { type: boolean }
      responses:
        "200":
          description: |
            The transaction committed. The response lists the new versions in the order of `writes`. For a deleted
            document, this is the version of its tombstone.
          headers:
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
          content:
            application/json:
              schema:
                type: object
                required: [writes]
                properties:
                  writes:
                    type: array
                    items:
                      type: object
                      required: [document, version]
                      properties:
                        document: { type: string }
                        version: { $ref: "#/components/schemas/Version" }
        "400": { $ref: "#/components/responses/Problem" }
        "412":
          description: |
            A condition failed. `document` identifies the document. `currentVersion` is its version, and is absent if
            the document does not exist.
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        "413": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/events:
    parameters: [{ $ref: "#/components/parameters/Application" }]
    get:
      operationId: streamEvents
      security: [{ token: [read] }]
      summary: Subscribe to changes as server-sent events
      description: |
        Streams changes to sessions, documents and cached pages. `event` is `created`, `changed`, `destroyed`, `expired`
        or `rotated`. `data` contains the version and either the `session` and its user or the `document`. To read
        a state that includes the change, send `Klatch-After: VERSION`. For cached pages, `data` contains the changed
        paths in `urls`, and the user if known.

        Each event is delivered once. Events for one session or document are delivered in order, regardless of which
        node published them. To resume a stream, send `Last-Event-ID` to any node. A `reset` event means that events may
        have been lost and the client should reload its state. Clients that stop reading are disconnected.

        A document whose ID exceeds 240 bytes or starts with `#` is identified by `#` followed by the base64url-encoded
        SHA-256 hash of its ID.
      parameters:
        - name: topic
          in: query
          required: true
          description: "`session:ID`, `document:ID`, `user:NAME`, `url:/PATH`, `url:/PATH*` or `tenant`. Up to 64."
          schema: { type: array, items: { type: string } }
        - { name: Last-Event-ID, in: header, schema: { type: string } }
      responses:
        "200":
          description: An event stream, which closes when the node drains.
          content: { text/event-stream: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/cluster:
    get:
      operationId: getCluster
      security: [{ token: [read] }]
      summary: List the cluster's members
      responses:
        "200":
          description: This node's state and all members, sorted by name.
          content:
            application/json:
              schema:
                type: object
                properties:
                  node: { type: string }
                  ready: { type: boolean }
                  state: { type: string }
                  members: { type: array, items: { $ref: "#/components/schemas/Member" } }
                  store:
                    type: string
                    description: |
                      A human-readable summary of data placement and fault tolerance. Empty if the store does not report
                      one.
                  faultTolerance:
                    type: integer
                    description: |
                      How many more voters of the embedded store may fail without stopping writes. Negative if the
                      store has no quorum, and absent with any other store.
                  cache:
                    type: object
                    description: The nodes that hold the application caches. Absent if this node lacks the HTTP API.
                    properties:
                      leader: { type: string }
                      backup: { type: string, description: Absent if only the leader has the written values. }
                      apart: { type: boolean, description: Several nodes without gossip serve the caches. }
                  problems: { type: array, items: { $ref: "#/components/schemas/NodeProblem" } }
  /v1/cluster/join:
    post:
      operationId: joinCluster
      security: [{ token: [admin] }]
      summary: Join other nodes by gossip address
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [addresses]
              properties:
                addresses: { type: array, minItems: 1, maxItems: 64, items: { type: string } }
      responses:
        "200": { description: At least one node was joined. }
        "400": { $ref: "#/components/responses/Problem" }
        "502": { $ref: "#/components/responses/Problem" }
  /v1/cluster/drain:
    post:
      operationId: drainNode
      security: [{ token: [admin] }]
      summary: Drain a node from load balancers, then shut it down
      parameters:
        - $ref: "#/components/parameters/Node"
        - name: now
          in: query
          schema: { type: boolean }
          description: Wait only for the requests in flight, not for load balancers.
        - name: wait
          in: query
          schema: { type: boolean }
          description: |
            Respond once the node has stopped. If it has not stopped cleanly, the response is 502 `drain-incomplete`.
            A node can report its own shutdown only over HTTP/1.1.
      responses:
        "200": { description: "With `wait`: the node has stopped, and its host may be switched off." }
        "202": { description: The node is shutting down. }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "502": { $ref: "#/components/responses/Problem" }
  /v1/cluster/log-level:
    post:
      operationId: setLogLevel
      security: [{ token: [admin] }]
      summary: Change a node's log level until it restarts
      description: A node in a Go program refuses with 502, because the program controls its logging.
      parameters:
        - $ref: "#/components/parameters/Node"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [level]
              properties:
                level: { type: string, enum: [debug, info, warn, error] }
      responses:
        "200":
          description: The node logs at the new level.
          content:
            application/json:
              schema:
                type: object
                properties: { node: { type: string }, level: { type: string }, previous: { type: string } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "502": { $ref: "#/components/responses/Problem" }
  /v1/cluster/remove:
    post:
      operationId: removeMember
      security: [{ token: [admin] }]
      summary: Remove a permanently failed node from the cluster
      requestBody:
        required: true
        content:
          application/json:
            schema: { type: object, required: [name], properties: { name: { type: string } } }
      responses:
        "200":
          description: All live nodes have removed the member.
          content:
            application/json:
              schema: { type: object, properties: { removed: { type: string } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/cluster/timeline:
    get:
      operationId: getTimeline
      security: [{ token: [read] }]
      summary: List when nodes joined, left, failed or had problems
      description: Every node has the whole cluster's timeline in memory, so this also works while the store is down.
      responses:
        "200":
          description: The latest 50 events about membership and the latest 50 about problems, oldest first.
          content:
            application/json:
              schema:
                type: object
                properties:
                  events:
                    type: array
                    items:
                      type: object
                      required: [time, kind, text]
                      properties:
                        time: { type: string, format: date-time }
                        kind:
                          enum: [joined, left, failed, unreachable, reachable, problem, resolved]
                          description: A `failed` event changes to `unreachable` if the same process responds again.
                        node: { type: string, description: Absent for `problem` and `resolved`. }
                        problem: { type: string, description: "The problem's name, such as `store-down`." }
                        seenBy:
                          type: array
                          items: { type: string }
                          description: The nodes that lost or regained contact with `node`, or that had the problem.
                        text: { type: string, description: A human-readable summary. }
  /v1/overview:
    get:
      operationId: getOverview
      security: [{ token: [read] }]
      summary: Get the cluster health that `klatch status` shows
      responses:
        "200":
          description: |
            The nodes' reports from the last few seconds. Text fields are human-readable and may change between
            releases.
          content:
            application/json:
              schema:
                type: object
                properties:
                  well: { type: boolean }
                  sentence: { type: string, description: "The headline, which names the worst problem." }
                  ready: { type: string, description: The number of ready nodes. }
                  usage:
                    type: string
                    description: A human-readable summary of store space by class and tenant. Absent until measured.
                  unchecked:
                    type: array
                    items: { type: string }
                    description: The tenants that have had a save without `snapshot` in the last 15 minutes.
                  racing:
                    type: array
                    items: { type: string }
                    description: The tenants that have had a conflict between requests in the last hour.
                  sessions:
                    type: object
                    properties:
                      count: { type: integer, description: An estimate of the live sessions of all tenants. }
                      counted:
                        type: string
                        format: date-time
                        description: |
                          When the store was counted. If absent, as on Couchbase, `count` has only the sessions that
                          the running nodes have written.
                  problems:
                    type: array
                    items:
                      type: object
                      properties:
                        name: { type: string }
                        nodes: { type: array, items: { type: string } }
                        text: { type: string, description: The problem and its remedy. }
  /v1/store:
    get:
      operationId: getStore
      security: [{ token: [admin] }]
      summary: Get the location of this node's store
      description: The `klatch store` commands call this if the operator names no store.
      responses:
        "200":
          description: The settings that open the store on the node's host. Paths are absolute. No field is a secret.
          content:
            application/json:
              schema:
                type: object
                required: [url]
                properties:
                  url: { type: string }
                  user: { type: string }
                  passwordFile: { type: string }
                  keyFile: { type: string }
                  secretFile: { type: string }
                  id: { type: string, description: Identifies the store. Absent if the node cannot read the store. }
  /v1/store/backup:
    get:
      operationId: getBackup
      security: [{ token: [admin] }]
      summary: Download a consistent snapshot of the store
      description: |
        Restore the backup with `klatch store restore`. Each line is a JSON object. The last line holds the record count
        and a checksum of the preceding lines; without it, the backup is incomplete. That line also has a `warning` if
        the backup contains unencrypted Redis keys, which may include session cookies. On Couchbase, it fails with 503.
      responses:
        "200": { description: The records., content: { application/x-ndjson: { schema: { type: string } } } }
        "503": { $ref: "#/components/responses/Problem" }
  /debug/pprof/{name}:
    get:
      operationId: getProfile
      security: [{ token: [admin] }]
      summary: Get a CPU or memory profile
      parameters:
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: "`profile` (CPU), `heap`, `allocs` or `goroutine`."
        - name: seconds
          in: query
          schema: { type: integer, minimum: 1, maximum: 300, default: 30 }
          description: Duration of a CPU profile.
      responses:
        "200":
          description: A profile for `go tool pprof`.
          content: { application/octet-stream: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
  /v1/keyring:
    get:
      operationId: getKeyring
      security: [{ token: [admin] }]
      summary: List the fingerprints of each node's secrets
      responses:
        "200": { $ref: "#/components/responses/Keyring" }
  /v1/keyring/install:
    post:
      operationId: installSecret
      security: [{ token: [admin] }]
      summary: Install a new secret on all nodes
      description: Requires TLS when called from another host.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [secret]
              properties: { secret: { type: string, description: "32 random bytes in base64." } }
      responses:
        "200": { $ref: "#/components/responses/Keyring" }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/keyring/use:
    post:
      operationId: useSecret
      security: [{ token: [admin] }]
      summary: Switch all nodes to an installed secret
      description: Fails with 409 if a node is unreachable, or has not installed or persisted the secret.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [fingerprint]
              properties:
                fingerprint:
                  type: string
                  minLength: 6
                  description: "The secret's fingerprint, or a unique prefix of it."
      responses:
        "200": { $ref: "#/components/responses/Keyring" }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/keyring/remove:
    post:
      operationId: removeSecret
      security: [{ token: [admin] }]
      summary: Remove an old secret from all nodes
      description: |
        Fails with 409 if a node is unreachable, is still using the secret, or would use a different secret from its
        peers after a restart.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [fingerprint]
              properties:
                fingerprint:
                  type: string
                  minLength: 6
                  description: "The secret's fingerprint, or a unique prefix of it."
      responses:
        "200": { $ref: "#/components/responses/Keyring" }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/tenants:
    get:
      operationId: listTenants
      security: [{ token: [read] }]
      summary: List tenants by name
      parameters:
        - { name: after, in: query, description: The last name on the previous page., schema: { type: string } }
        - { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 1000, default: 1000 } }
      responses:
        "200":
          description: One page of tenants. If `next` is present, pass it as `after` to get the next page.
          content:
            application/json:
              schema:
                type: object
                properties:
                  tenants: { type: array, items: { $ref: "#/components/schemas/Tenant" } }
                  next: { type: string }
        "400": { $ref: "#/components/responses/Problem" }
    put:
      operationId: putTenants
      security: [{ token: [admin] }]
      summary: Create or replace several tenants atomically
      description: Use this to move a host between tenants. Tenants that are not listed are unchanged.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                tenants:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items: { $ref: "#/components/schemas/TenantDraft" }
      responses:
        "200":
          description: The updated tenants.
          content:
            application/json:
              schema:
                type: object
                properties: { tenants: { type: array, items: { $ref: "#/components/schemas/Tenant" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/tenants/{name}/sessions:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string, pattern: "^[a-z0-9-]{1,63}$" } }
    delete:
      operationId: deleteTenantSessions
      security: [{ token: [admin] }]
      summary: End all sessions of a tenant on all nodes
      description: |
        Admin listener only. The default tenant is named `default`. One write ends the sessions of all users and
        anonymous visitors. Later sessions are unaffected, and so are those that an application keeps in Redis keys.
      responses:
        "200":
          description: The sessions have ended. The nodes in `unconfirmed` may serve them for three more seconds.
          content:
            application/json:
              schema:
                type: object
                properties:
                  acknowledged: { type: array, items: { type: string } }
                  unconfirmed: { type: array, items: { type: string } }
                  note: { type: string, description: How to end the sessions in Redis keys. }
        "404": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/tenants/{name}:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string, pattern: "^[a-z0-9-]{1,63}$" } }
    get:
      operationId: getTenant
      security: [{ token: [read] }]
      summary: Get a tenant
      description: For `default`, the response has this node's hosts and per-tenant settings, version 0, and no ETag.
      parameters:
        - { name: If-None-Match, in: header, schema: { type: string } }
      responses:
        "200":
          description: The tenant.
          headers: { ETag: { schema: { type: string } } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Tenant" } } }
        "304": { description: The current version matches `If-None-Match`. }
        "404": { $ref: "#/components/responses/Problem" }
    put:
      operationId: putTenant
      security: [{ token: [admin] }]
      summary: Create a tenant, or replace its hosts and settings
      description: The change reaches the other nodes within milliseconds.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
        - name: If-None-Match
          in: header
          description: "With `*`, the request fails with 412 if the resource already exists."
          schema: { const: "*" }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/TenantDraft" } } }
      responses:
        "200":
          description: Replaced.
          headers: { ETag: { schema: { type: string } } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Tenant" } } }
        "201":
          description: Created.
          headers: { ETag: { schema: { type: string } } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Tenant" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "412": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    delete:
      operationId: deleteTenant
      security: [{ token: [admin] }]
      summary: Delete a tenant with its sessions, documents and cached pages
      description: A tenant that is later created with the same name starts empty.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
      responses:
        "204":
          description: The tenant was deleted. Only the nodes in `Klatch-Unconfirmed` may still serve it.
          headers:
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
        "404": { $ref: "#/components/responses/Problem" }
        "412": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/purge:
    post:
      operationId: purge
      security: [{ token: [write] }]
      summary: Purge pages from the caches of all nodes
      description: |
        This concerns only the proxy's responses, never Go caches or Redis keys. The purge is stored and published even
        while no node runs the proxy.
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: |
                Pages that match any of these fields are purged. At least one is required. White space around a text is
                ignored, and a blank text is refused. Write a space at the end of a URL as `%20`.
              properties:
                urls:
                  type: array
                  items: { type: string }
                  description: |
                    Absolute URLs or paths. The host does not select the tenant, and the default tenant refuses the
                    hosts of others. Wildcards are refused; use `prefix`.
                tags:
                  type: array
                  items: { type: string }
                  description: Whole tags, from the origin's `Surrogate-Key`, `Cache-Tag` or a similar header.
                groups:
                  type: array
                  items: { type: string }
                  description: Groups from the origin's `Cache-Groups` header (RFC 9875).
                prefix:
                  type: string
                  description: "A path prefix. `/a` matches `/a`, `/a?b` and `/a/b`, but not `/ab`."
                all: { type: boolean }
                user:
                  type: string
                  description: "A user whose subscribers are notified, in addition to those of the URLs and prefix."
                soft:
                  type: boolean
                  description: |
                    Mark the pages stale instead of removing them. If the origin allows it, they can be served during
                    revalidation.
      responses:
        "200": { $ref: "#/components/responses/Receipt" }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/conflicts:
    get:
      operationId: listConflicts
      security: [{ token: [admin] }]
      summary: List a tenant's recent conflicts between requests
      description: |
        Only on the admin listener. Each node keeps a route's counts in memory, until a day after its last conflict.
        In names and paths, `*` stands for a token or an ID.
      responses:
        "200":
          description: The conflicts on the live nodes by attribute, most first.
          content:
            application/json:
              schema:
                type: object
                properties:
                  conflicts:
                    type: array
                    items:
                      allOf: [{ $ref: "#/components/schemas/ConflictCounts" }]
                      properties:
                        routes:
                          type: array
                          description: The routes that have saved second, those with the most conflicts first.
                          items:
                            allOf: [{ $ref: "#/components/schemas/ConflictCounts" }]
                            properties:
                              unlockable: { type: boolean, description: No lock path reaches its session. }
                              framework: { type: string }
                              method: { type: string }
                              path: { type: string }
                              last: { type: string, format: date-time, description: The latest conflict. }
                              first:
                                type: array
                                description: Up to three routes that have saved first. Absent if none is known.
                                items:
                                  type: object
                                  properties:
                                    framework: { type: string }
                                    method: { type: string }
                                    path: { type: string }
                                    unlockable: { type: boolean }
                  waits:
                    type: array
                    description: The routes whose actions have waited for their session's turn, most first.
                    items:
                      type: object
                      properties:
                        method: { type: string }
                        path: { type: string }
                        holder:
                          type: object
                          description: The route for which they have waited.
                          properties: { method: { type: string }, path: { type: string } }
                        seconds: { type: number, description: The sum of all waits. }
                        granted: { type: integer }
                        gaveUp: { type: integer, description: They have gone on without the turn. }
                        last: { type: string, format: date-time }
                  unreachable:
                    type: array
                    items: { type: string }
                    description: Live nodes that did not report their conflicts.
  /v1/caches:
    get:
      operationId: listCaches
      security: [{ token: [read] }]
      summary: List the caches that can be purged
      description: |
        Only on the admin listener. The application caches are those of the selected tenant. The other figures are sums
        over all nodes and tenants. So a single tenant's token sees no Go caches, and zeros for the HTTP cache.
      responses:
        "200":
          description: The caches of the live nodes.
          content:
            application/json:
              schema:
                type: object
                properties:
                  caches:
                    type: array
                    items:
                      type: object
                      properties:
                        kind: { type: string, enum: [application, go, http] }
                        application: { type: string, description: The application of an application cache. }
                        name: { type: string, description: The name of a Go cache or an application cache. }
                        tagged: { type: boolean, description: Whether the cache can be purged by tag. }
                        entries: { type: integer, description: Includes purged entries that are still in memory. }
                        bytes: { type: integer, description: The estimated memory of the entries. }
                        hits: { type: integer, description: Since each node started. }
                        misses: { type: integer }
                        nodes: { type: array, items: { type: string } }
                  unreachable:
                    type: array
                    items: { type: string }
                    description: Live nodes that did not report their caches.
  /v1/caches/purge:
    post:
      operationId: purgeGoCache
      security: [{ token: [admin] }]
      summary: Invalidate values of a Go cache on all nodes
      description: Only on the admin listener. All tenants share a Go cache, so a single tenant's token is refused.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: Give either `tags` or `all`.
              required: [name]
              properties:
                name: { type: string, description: The name that a live node has passed to `klatch.NewCache`. }
                tags:
                  type: array
                  maxItems: 1023
                  items: { type: string }
                  description: Whole tags, from the cache's option `Tags`. A cache without that option refuses them.
                all: { type: boolean }
      responses:
        "200": { $ref: "#/components/responses/Receipt" }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/check:
    post:
      operationId: checkApplicationCaches
      security: [{ token: [write] }]
      summary: List what has been invalidated
      description: |
        A client calls this once for each web request, for all of its caches. The response includes every invalidation that
        has returned before the call. [The client specification](contributing/cache-protocol.md) has the rules.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [application]
              properties:
                application: { $ref: "#/components/schemas/CacheName" }
                source: { type: string, description: "From the last check, if any." }
                epoch: { type: integer, description: Likewise. }
                hits:
                  type: object
                  maxProperties: 500
                  additionalProperties: { type: integer }
                  description: The local hits of each cache since the last report. Only for the console and the metrics.
      responses:
        "200":
          description: The new position, and the purges that lead there.
          content:
            application/json:
              schema:
                type: object
                required: [source, epoch]
                properties:
                  source: { type: string }
                  epoch: { type: integer }
                  purged:
                    type: object
                    additionalProperties: { type: integer }
                    description: The generation of each scope that was purged since the client's epoch.
                  everything:
                    type: boolean
                    description: In place of `purged`, if there are over 16,384 or they are unknown.
                  reset:
                    type: boolean
                    description: The client must drop all of its values and epochs. The new epoch may be lower.
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/get:
    post:
      operationId: getFromApplicationCache
      security: [{ token: [write] }]
      summary: Get values from the leader
      description: |
        If the leader has no value, one client gets `load`, and the others get `pending`. After three seconds, and then at
        doubling intervals, another client gets `load`.

        A value is also `pending` if it would take the response beyond 700 KiB, unless it is the first. If no leader responds, the
        status is 503, and never a miss.
      parameters: [{ $ref: "#/components/parameters/CacheCheck" }]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              allOf:
                - { $ref: "#/components/schemas/CacheHeader" }
                - type: object
                  required: [keys, version]
                  properties:
                    keys: { type: array, minItems: 1, maxItems: 500, items: { $ref: "#/components/schemas/CacheScope" } }
                    sinceCheck: { type: boolean, description: Takes `since` from the check in `Klatch-Cache-Check`. }
                    wait: { type: boolean, description: "If all keys are pending, wait for up to a second." }
                    version: { const: 2, description: The client understands `integer` and `private`. }
                    maxBytes: { type: integer, description: A larger value is `omitted`. }
      responses:
        "200":
          description: An item for each key, in order. There are none if the response cannot carry the requested check.
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items:
                    type: array
                    items:
                      type: object
                      required: [status]
                      properties:
                        status: { type: string, enum: [hit, load, pending, omitted], description: Only a hit has a value. }
                        private: { type: boolean, description: "The client must not keep the value, nor keep or fill what it loads." }
                        value: { type: string, contentEncoding: base64 }
                        integer: { type: integer, description: In place of `value`. }
                        tags: { type: array, items: { $ref: "#/components/schemas/CacheScope" } }
                        epoch: { type: integer, description: "The leader's. Absent if it does not know the client's position." }
                        size: { type: integer, description: The bytes of an omitted value. }
                        ttlMs: { type: integer, description: What is left of the TTL. }
            application/vnd.klatch.values: { schema: { $ref: "#/components/schemas/WithValues" } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/fill:
    post:
      operationId: fillApplicationCache
      security: [{ token: [write] }]
      summary: Report the results of loads
      description: |
        The leader keeps the first value none of whose scopes has been purged after `since`. Nothing is written to the store.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              allOf:
                - { $ref: "#/components/schemas/CacheFill" }
                - type: object
                  properties:
                    version: { const: 2 }
          application/vnd.klatch.values: { schema: { $ref: "#/components/schemas/WithValues" } }
      responses:
        "200":
          description: The leader has the values, has other ones, or has dropped them.
          content:
            application/json:
              schema:
                type: object
                required: [conflicts]
                properties:
                  conflicts:
                    type: array
                    items: { $ref: "#/components/schemas/CacheScope" }
                    description: The keys for which the leader has other values. The client drops its own.
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/put:
    post:
      operationId: putInApplicationCache
      security: [{ token: [write] }]
      summary: Set, add, increment, touch or delete values
      description: |
        The leader runs a write for all of its keys at once, and responds once its backup has the values.
        [The client specification](contributing/cache-protocol.md#writes) explains each `op`. After a 503, the write may have
        been applied or not. Several nodes without gossip respond with 501 to `set`, `add`, `incr` and `touch`.
      parameters: [{ $ref: "#/components/parameters/CacheCheck" }]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              allOf:
                - { $ref: "#/components/schemas/CacheFill" }
                - type: object
                  required: [id]
                  properties:
                    op:
                      type: string
                      enum: [set, put, add, incr, touch, delete, deleteLoaded]
                      default: put
                      description: "`put` leaves a key empty if one of its scopes has been changed after `since`."
                    afterMiss:
                      type: boolean
                      description: Only for `put`, which then takes only deletes and invalidations for changes.
                    read:
                      type: array
                      maxItems: 1024
                      items: { $ref: "#/components/schemas/CacheScope" }
                      description: Unless one of these has been purged after `since`, an item's `missed` takes its place.
                    id:
                      type: string
                      maxLength: 64
                      description: Random, and the same in all attempts of a write.
          application/vnd.klatch.values: { schema: { $ref: "#/components/schemas/WithValues" } }
      responses:
        "200":
          description: An item for each key, in order.
          content:
            application/json:
              schema:
                type: object
                required: [epoch, items]
                properties:
                  epoch: { type: integer, description: A client that is behind it must check before its next read. }
                  items:
                    type: array
                    items:
                      type: object
                      required: [status]
                      properties:
                        status:
                          type: string
                          enum: [stored, dropped, deleted, exists, missing, notInteger, overflow, stale]
                          description: If one item is `stale`, all are. The client checks, and sends the write again.
                        integer: { type: integer, format: int64, description: "The sum, after `incr`." }
        "400": { $ref: "#/components/responses/Problem" }
        "501": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/invalidate:
    post:
      operationId: invalidateApplicationCaches
      security: [{ token: [write] }]
      summary: Invalidate keys, tags or whole caches
      description: |
        Waits until no node can serve the old values, which takes up to four seconds if a node has failed.
      parameters: [{ $ref: "#/components/parameters/CacheCheck" }]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [scopes]
              properties:
                scopes: { type: array, minItems: 1, maxItems: 1024, items: { $ref: "#/components/schemas/CacheScope" } }
                caches:
                  type: array
                  maxItems: 1024
                  items: { $ref: "#/components/schemas/CacheScope" }
                  description: The caches that the scopes belong to. It has no effect.
                repeats:
                  type: string
                  enum: [set, delete]
                  description: The call stands in for such a write that has failed, and spares other written values.
                source: { type: string, description: "With `epoch`, the client's position from before that delete." }
                epoch: { type: integer }
      responses:
        "204": { description: Every later check includes the invalidation. }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/purge:
    post:
      operationId: purgeApplicationCache
      security: [{ token: [admin] }]
      summary: Invalidate values of an application cache by name
      description: |
        Only on the admin listener. If no live node has seen the cache, the response is 404, but the purge is made anyway.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: Give either `tags` or `all`.
              required: [application, cache]
              properties:
                application: { $ref: "#/components/schemas/CacheName" }
                cache: { $ref: "#/components/schemas/CacheName" }
                tags: { type: array, maxItems: 1024, items: { type: string } }
                all: { type: boolean }
      responses:
        "200": { $ref: "#/components/responses/Receipt" }
        "404": { $ref: "#/components/responses/Problem" }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/inspect:
    post:
      operationId: inspectApplicationCacheKey
      security: [{ token: [admin] }]
      summary: Look at one key of an application cache
      description: Only on the admin listener. If no live node has seen the cache, the response is 404.
      requestBody:
        required: true
        content:
          application/json: { schema: { $ref: "#/components/schemas/CacheKey" } }
      responses:
        "200":
          description: The value that the leader has.
          content:
            application/json: { schema: { $ref: "#/components/schemas/CachedValue" } }
        "404": { $ref: "#/components/responses/Problem" }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/application-caches/delete:
    post:
      operationId: deleteApplicationCacheKey
      security: [{ token: [admin] }]
      summary: Delete one key of an application cache
      description: Only on the admin listener. If no live node has seen the cache, the response is 404.
      requestBody:
        required: true
        content:
          application/json: { schema: { $ref: "#/components/schemas/CacheKey" } }
      responses:
        "200":
          description: The value that the leader has had.
          content:
            application/json: { schema: { $ref: "#/components/schemas/CachedValue" } }
        "404": { $ref: "#/components/responses/Problem" }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/explain:
    post:
      operationId: explain
      security: [{ token: [write] }]
      summary: Explain why the proxy does not cache a page
      description: |
        Describes how this node would handle a `GET` from a visitor. The node may send the request to the origin, with
        the client address 192.0.2.1. It neither stores nor returns the page.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [url]
              properties:
                url: { type: string, description: An absolute URL with a host of the selected tenant. }
                headers:
                  type: array
                  items: { type: string }
                  description: "Request headers, such as `Cookie: cart=1`."
      responses:
        "200":
          description: The explanation.
          content:
            application/json:
              schema:
                type: object
                required: [result]
                properties:
                  result: { type: string, enum: [cached, cacheable, uncacheable] }
                  reason: { type: string, description: Why it is not a hit. The guide to HTTP caching lists them. }
                  rule: { type: string, description: "The rule that prevents caching, if the reason is `rule`." }
                  rules: { type: array, items: { type: string }, description: All rules that apply. }
                  status: { type: integer, description: The status of the cached or fetched response. }
        "400": { $ref: "#/components/responses/Problem" }
  /metrics:
    get:
      operationId: getMetrics
      security: [{ token: [metrics] }]
      summary: Get Prometheus metrics
      responses: { "200": { description: Metrics in the Prometheus text format. } }
  /healthz:
    get:
      operationId: getHealth
      summary: Check liveness
      responses: { "200": { description: The process is running. } }
  /readyz:
    get:
      operationId: getReadiness
      summary: Check readiness
      parameters:
        - name: fallback
          in: query
          description: |
            If present, a problem does not fail the check, but draining does. Load balancers use the nodes that pass
            this check when no node is ready.
          allowEmptyValue: true
          schema: { type: string }
      responses:
        "200":
          description: |
            The node is ready. `problems` lists any degradations, such as `store-down`, in which only cached sessions
            can be read.
          content: { application/json: { schema: { $ref: "#/components/schemas/Readiness" } } }
        "503":
          description: "The node is not ready. `state` is `joining`, `draining`, `stopped` or the name of a problem."
          content: { application/json: { schema: { $ref: "#/components/schemas/Readiness" } } }
components:
  securitySchemes:
    token: { type: http, scheme: bearer }
  parameters:
    Consistency:
      name: consistency
      in: query
      description: |
        `session` (default) returns at least the version in `Klatch-After`. `local` returns any committed version.
        `latest` returns the store's current version.
      schema: { enum: [session, local, latest] }
    Limit:
      name: limit
      in: query
      description: The maximum number of items in the page.
      schema: { type: integer, minimum: 1, maximum: 1000, default: 50 }
    Cursor:
      name: cursor
      in: query
      description: The `next` field of the previous page. Send the same filters with it.
      schema: { type: string }
    Node:
      name: node
      in: query
      description: The name of a live member. Without it, the operation applies to the node that receives the request.
      schema: { type: string }
    Prefix:
      name: prefix
      in: query
      description: List only the names or IDs that start with this text.
      schema: { type: string }
    Passive:
      name: passive
      in: query
      description: >-
        Do not reset the session's idle timeout. On `/v1/session`, the call still counts as the return of a
        `first-visit`.
      schema: { type: boolean }
    After:
      name: Klatch-After
      in: header
      description: The minimum version to return.
      schema: { $ref: "#/components/schemas/Version" }
    Application:
      name: Klatch-Application
      in: header
      description: |
        The application whose sessions and users the call means: 1 to 256 bytes of UTF-8, percent-encoded. Without it,
        the call means all of the tenant's. The name `default`, and any name followed by `;unnamed`, also has the
        sessions that were created without a name.
      schema: { type: string }
    RememberToken:
      name: Klatch-Remember
      in: header
      required: true
      description: The secret that the caller has tied to a "remember me" cookie.
      schema: { type: string }
    Action:
      name: Klatch-Action
      in: header
      description: |
        Names a web request that takes its session's turn: an ID of up to 64 characters, its method and its path. A read
        then asks for the turn, and a save protects its changes from older snapshots. The call that returns the turn
        adds the framework's route.
      schema: { type: string, pattern: "^[!-~]{1,64} (POST|PUT|PATCH|DELETE) /[!-~]*( [!-~]+)?$" }
    Turn:
      name: Klatch-Turn
      in: header
      description: |
        In a read, `wait` waits up to eight seconds for a turn that was `busy`; 304 then means that the first read stands.
        In a write, the ticket from the read's `Klatch-Turn`, with `;end` if the web request will not save again.
        A GET web request sends no `Klatch-Action`. It appends a space and its name to that value, or to `none`.
      schema: { type: string }
    CacheCheck:
      name: Klatch-Cache-Check
      in: header
      description: |
        The `epoch` and the `source` of the client's last check of the application caches, separated by a space. If it can,
        the response then [carries a check](contributing/cache-protocol.md#carried-checks) in the same header.
      schema: { type: string }
    Proof:
      name: Klatch-Proof
      in: header
      description: The latest proof that this web request has received.
      schema: { type: string }
    Prefer:
      name: Prefer
      in: header
      description: >-
        With `return=minimal` (RFC 7240), the response has no attributes. Nor has that of a logout, if the node has no
        memory for them. With `first-visit`, `POST /v1/sessions` creates the session of a web request: if space is
        scarce, its idle timeout is capped at ten minutes until the visitor returns or logs in. An import must not
        send it.
      schema: { type: string }
    IfMatch:
      name: If-Match
      in: header
      description: Write only if the ETag matches; otherwise fail with 412.
      schema: { type: string }
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: |
        A unique ASCII string of up to 1024 bytes. Quotes around it are optional, unless it contains a space, comma or
        quote, and are not part of the key. For 24 hours, a retry with the same key on any node returns the
        original response without being applied again. A retried session write returns the original `ETag` with the
        session as it is now, or 404 if it has ended. Reusing the key for a different request results in 422, and
        retrying while the original is in progress may result in 409. Create, save and rotate are recognized by key
        and body together: create and rotate only with `secret`, and a save while it is among the session's last 32.
      schema: { type: string }
      example: 8e03978e-40d5-43e8-bc93-6894a57f9324
    Conflict:
      name: conflict
      in: query
      description: |
        How to handle a concurrent write to the same attribute. With `merge` (default), this request wins. With
        `strict`, it fails with 409 and has no effect.
      schema: { enum: [merge, strict] }
    Lock:
      name: Klatch-Lock
      in: header
      description: The lock's fencing token. If the lock has been lost, the request fails with 409 and has no effect.
      schema: { $ref: "#/components/schemas/Version" }
    Session:
      name: Klatch-Session
      in: header
      required: true
      description: |
        The value of the browser's session cookie. To name a session by its `weakSecret`, send that in the header
        `Klatch-Weak-Session` instead.
      schema: { type: string }
    HeldLock:
      name: Klatch-Lock
      in: header
      required: true
      description: The lock's fencing token.
      schema: { $ref: "#/components/schemas/Version" }
    Release: { name: release, in: query, description: Release the lock in the same write., schema: { type: boolean } }
    Confirm:
      name: confirm
      in: query
      description: |
        Respond only when no node can serve the earlier state, even to a client without `Klatch-After`. That takes a
        round trip between the nodes, or about three seconds when one has just failed. The response then has no
        `Klatch-Unconfirmed`.
      schema: { type: boolean }
    Wait:
      name: wait
      in: query
      description: |
        How long to wait for another client's lock before failing with 423. At most 1m; 0 fails immediately. Default:
        `session.lock-wait`.
      schema: { $ref: "#/components/schemas/Duration" }
  headers:
    Unconfirmed:
      description: |
        A comma-separated list of nodes that did not confirm the change within one second. They may serve stale data for
        up to three seconds, after which they validate every read against the store. Absent if all live nodes confirmed.
      schema: { type: string }
    Proof:
      description: |
        Send it with the later calls of the same web request, also after deleting the session. They can then succeed
        after a concurrent login, and cannot undo a concurrent logout.
      schema: { type: string }
    SetCookie:
      description: |
        Forward this value to the browser as `Set-Cookie`. With `cookie.secure: auto`, the cookie is `Secure` if the
        request used TLS or had `X-Forwarded-Proto: https`.
      schema: { type: string }
    End:
      description: |
        The tombstone's version, if it still exists. Send it with later reads so that no node returns the deleted
        document.
      schema: { $ref: "#/components/schemas/Version" }
  responses:
    Receipt:
      description: |
        The purge was committed. `acknowledged` lists the nodes that confirmed it, and `unconfirmed` those that did not
        within one second. The latter may serve stale pages until `bound` elapses, after which they validate against the
        store.
      content:
        application/json:
          schema:
            type: object
            properties:
              epoch: { $ref: "#/components/schemas/Version" }
              acknowledged: { type: array, items: { type: string } }
              unconfirmed: { type: array, items: { type: string } }
              bound:
                $ref: "#/components/schemas/Duration"
                description: How long an unconfirmed node may serve old values. A Go cache's `MaxStale` overrides it.
    Locked:
      description: The wait for another client's lock timed out. Nothing was written.
      headers: { Retry-After: { schema: { type: integer } } }
      content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
    Keyring:
      description: The keyring state of every node.
      content:
        application/json:
          schema:
            type: object
            properties:
              nodes:
                type: array
                items:
                  type: object
                  properties:
                    name: { type: string }
                    secrets:
                      type: [array, "null"]
                      items: { type: string }
                      description: |
                        Fingerprints of the accepted secrets, with the active one first. Null if the node is
                        unreachable.
                    saved:
                      type: [array, "null"]
                      items: { type: string }
                      description: Fingerprints of the secrets persisted for the node's next start.
                    problem: { type: string, description: "The problem with this node, if any." }
                    restarting:
                      type: boolean
                      description: |
                        With the embedded store, whether the node's member has yet to restart with these secrets. `use` is
                        rejected until it has.
    Problem:
      description: An error. `detail` suggests a remedy.
      content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
  schemas:
    CacheName: { type: string, minLength: 1, maxLength: 128, description: "At most 128 bytes, without control characters." }
    CacheKey:
      type: object
      required: [application, cache, key]
      properties:
        application: { $ref: "#/components/schemas/CacheName" }
        cache: { $ref: "#/components/schemas/CacheName" }
        key: { type: string, description: As the application's code has it. A Python tuple is a JSON array. }
        prefix: { type: string, description: "Django's `KEY_PREFIX`, or Keyv's namespace." }
        version: { type: integer, default: 1, description: Django's. }
    CachedValue:
      type: object
      required: [cached]
      properties:
        cached: { type: boolean }
        bytes: { type: integer }
        ttlMs: { type: integer, description: What is left of the TTL. Absent if the value does not expire. }
    CacheScope:
      type: string
      pattern: "^[A-Za-z0-9_-]{22}$"
      description: The hash of a cache, a key or a tag, which the client computes.
    CacheHeader:
      type: object
      required: [application, cache]
      properties:
        application: { $ref: "#/components/schemas/CacheName" }
        cache: { $ref: "#/components/schemas/CacheName" }
        source: { type: string, description: From the client's last check. }
        epoch: { type: integer, description: Likewise. }
        since:
          type: integer
          description: The epoch of the web request's first check. Without it, a get takes no lease, and no value is kept.
    CacheFill:
      allOf:
        - { $ref: "#/components/schemas/CacheHeader" }
        - type: object
          description: At most 960 KiB of values and tags, unless it has only one item and is no message on a WebSocket.
          required: [items]
          properties:
            items:
              type: array
              minItems: 1
              maxItems: 500
              items:
                type: object
                required: [key]
                properties:
                  key: { $ref: "#/components/schemas/CacheScope" }
                  value:
                    type: string
                    contentEncoding: base64
                    description: 1 byte to 8,193 KiB. Absent if the load has failed, or if its value stays in the process.
                  integer: { type: integer, format: int64, description: "In place of `value`. For `incr`, what to add. For `touch` and `delete`, the value that the key must have." }
                  missed: { type: integer, description: The `epoch` of the miss that a `put` follows. }
                  digest:
                    type: string
                    contentEncoding: base64
                    description: The SHA-256 hash of a value that stays in the process, in place of `value`.
                  tags: { type: array, maxItems: 256, items: { $ref: "#/components/schemas/CacheScope" } }
                  ttlMs:
                    type: integer
                    minimum: 0
                    description: Must be positive with a value, an integer or a digest, except in `add` and `incr`. Cut to 100 years.
    MessageHead:
      type: object
      required: [id]
      properties:
        id: { type: integer, minimum: 1, description: Pairs a request with its response. }
        method: { type: string, description: Of a request. }
        path: { type: string, description: "Of a request, with its query." }
        status: { type: integer, description: Of a response. }
        headers: { type: object, additionalProperties: { type: string } }
        cancel: { type: boolean, description: Cancels the request with this ID. }
    Page:
      type: object
      properties:
        next: { type: string, description: "The cursor of the next page, if any. Even an empty page may have one." }
    SessionSummary:
      type: object
      required: [id, user, route, created, lastAccess, bytes]
      properties:
        id: { type: string, description: "The ID for `/v1/sessions/{id}`. It is not a credential." }
        user: { type: string, description: Empty if no user is logged in. }
        label: { type: string, description: Present only in a listing by user. }
        route: { type: string, description: The node that last saved the session. }
        application: { type: string, description: Absent if the session has none. }
        created: { type: string, format: date-time }
        lastAccess: { type: string, format: date-time, description: May lag by a tenth of the idle timeout. }
        expires: { type: string, format: date-time, description: When the session expires if left idle. }
        bytes: { type: integer, description: The size of the stored record. }
    UserSummary:
      type: object
      required: [name, sessions, loggedIn, lastAccess]
      properties:
        name: { type: string }
        sessions: { type: integer, description: The number of live sessions. }
        loggedIn: { type: string, format: date-time, description: The latest login of those sessions. }
        lastAccess: { type: string, format: date-time, description: It may lag by a tenth of the idle timeout. }
    DocumentSummary:
      type: object
      required: [id, version, contentType, bytes, modified]
      properties:
        id: { type: string }
        version: { $ref: "#/components/schemas/Version" }
        contentType: { type: string }
        bytes: { type: integer, description: The size of the body. }
        modified: { type: string, format: date-time }
        expires: { type: string, format: date-time }
    TenantDraft:
      type: object
      additionalProperties: false
      properties:
        name: { type: string, pattern: "^[a-z0-9-]{1,63}$", description: Required only if the name is not in the path. }
        hosts:
          type: array
          maxItems: 100
          description: |
            DNS names such as `shop.example.com`, IP addresses, or wildcards such as `*.example.com`, which match one
            label. Case, ports and a trailing dot are ignored. Each host can belong to only one tenant.
          items: { type: string }
        settings:
          type: object
          maxProperties: 100
          description: The tenant's settings by configuration key, such as `session.idle` or `changes.feed`.
          additionalProperties: { type: [string, number, boolean] }
    Tenant:
      type: object
      required: [name, version, hosts, settings]
      properties:
        name: { type: string }
        version: { $ref: "#/components/schemas/Version" }
        hosts: { type: array, items: { type: string } }
        settings: { type: object, additionalProperties: { type: string } }
    Version: { type: string, pattern: "^[0-9]+$" }
    Duration: { type: [string, number], examples: ["30m", "7d", 1800, "never"] }
    Remember:
      type: boolean
      description: |
        If true, the cookie persists across browser restarts, until the session's absolute timeout or for 400 days.
        If absent, a session that continues keeps its kind of cookie.
    Label:
      type: string
      maxLength: 256
      description: "A label that helps the user recognize the session, such as a device name."
    Attributes:
      type: object
      additionalProperties: true
      description: |
        Arbitrary JSON values by name, returned verbatim. Binary values stored by Go programs appear as `{"$base64":
        "…"}`.
    Session:
      type: object
      required: [id, version, created, lastAccess, idle, absolute, user, route]
      properties:
        id: { type: string, description: The session ID. It is not a credential and cannot be used to log in. }
        version: { $ref: "#/components/schemas/Version" }
        created: { type: string, format: date-time }
        lastAccess: { type: string, format: date-time }
        idle: { $ref: "#/components/schemas/Duration" }
        absolute: { $ref: "#/components/schemas/Duration" }
        user: { type: string }
        route: { type: string }
        application: { type: string, description: Absent if the session has none. }
        loggedIn: { type: string, format: date-time, description: The start of the absolute timeout. }
        listener: { type: string }
        idleSeconds: { type: integer, description: The idle timeout; 0 means never. }
        previous: { $ref: "#/components/schemas/Version", description: The version that a save was applied to. }
        forwardedTo:
          type: string
          description: After a repeated login, the ID under which lists and events have the session that `id` also names.
        replaced: { type: boolean, description: The cookie has been rotated. Do not send or delete it. }
        seen: { type: string, description: Present with `session.conflict=strict`. For a save without `snapshot`. }
        outcome: { enum: [saved, overwritten, dropped], description: What has become of a change with `snapshot`. }
        keep:
          type: array
          items: { type: string }
          description: What a dry run would have set or deleted, or what a save with `byAttribute` has not dropped.
        attribute: { type: string, description: "One that was in conflict, with its tokens masked." }
        warning: { type: string, description: Describes that conflict for the application's log. }
        snapshot:
          type: object
          description: Present with `outcome`. Send its fields in the `snapshot` of the web request's next save.
          properties:
            version: { $ref: "#/components/schemas/Version" }
            saved: { $ref: "#/components/schemas/Version" }
        attributes: { $ref: "#/components/schemas/Attributes" }
    Change:
      type: object
      description: The fields are applied in this order.
      additionalProperties: false
      properties:
        snapshot: { $ref: "#/components/schemas/Snapshot" }
        seen: { type: string, description: The call fails with 409 if an attribute that it writes has changed since. }
        clear: { type: boolean, description: Delete all attributes. }
        delete:
          type: array
          description: Names of attributes, or paths to members of nested objects.
          items: { oneOf: [{ type: string }, { type: array, items: { type: string }, minItems: 1, maxItems: 64 }] }
        attributes: { $ref: "#/components/schemas/Attributes", description: Each replaces an attribute as a whole. }
        merge: { $ref: "#/components/schemas/Attributes", description: "As for PATCH, but `null` is stored." }
        idle: &timeout { anyOf: [{ $ref: "#/components/schemas/Duration" }, { const: default }] }
        absolute: *timeout
        user:
          type: string
          maxLength: 256
          description: |
            An empty name unbinds the user, or else ends the session; see `outcome` in Problem. A save needs
            `Klatch-Session`, and for any other name `keepSecret` or the proof from this web request's create or
            rotate, or fails with 409 `rotation-required`. `.`, `..` and `/` are invalid.
        keepSecret:
          type: boolean
          description: For a save with `user`. Accepts a secret from a cookie, at the risk of session fixation.
        login:
          type: boolean
          description: For rotate without `user`. Applies the rules for a login, although the user is not named.
        automatic:
          type: boolean
          description: |
            For rotate, if the application has not asked for a new ID. For ten seconds, a guest's old cookie then still
            shows the CSRF tokens, and a repeated login takes the place of the first.
        csrf:
          type: array
          items: { type: string }
          maxItems: 32
          description: For `automatic`. The attributes that are CSRF tokens, apart from names with `csrf` or `xsrf`.
        label: { $ref: "#/components/schemas/Label" }
        remember: { $ref: "#/components/schemas/Remember" }
        secret:
          type: string
          pattern: "^[A-Za-z0-9_-]{22,128}$"
          description: For create and rotate. At least 128 fresh random bits, never taken from a cookie.
        weakSecret:
          type: string
          pattern: "^[A-Za-z0-9_-]{22,128}$"
          description: Like `secret`, for a guessable ID from a signed cookie. No `Klatch-Session` can name the session.
        listener: { type: string, pattern: "^[A-Za-z0-9_-]{1,64}$", description: Receives the session when it ends. }
        logoutOthers: { type: boolean, description: For rotate. Ends the user's other sessions and the grace period. }
    Snapshot:
      type: object
      description: |
        What the web request has seen, against which its change is validated. Without it, the change is merged
        unchecked. It excludes `seen`, `merge` and paths in `delete`. For a new session, it has the version
        "0" and no attributes, and only describes the request. See docs/contributing/clients.md.
      required: [version]
      additionalProperties: false
      properties:
        version: { $ref: "#/components/schemas/Version" }
        saved: { $ref: "#/components/schemas/Version", description: From the response to the request's last save. }
        bookkeeping: { type: array, items: { type: string }, maxItems: 32, description: These never conflict. }
        stamps:
          { type: array, items: { type: string }, maxItems: 32, description: The binary writes that are times or tokens. }
        libraries:
          type: array
          items: { type: string }
          maxItems: 32
          description: With `passport`, the attribute `messages` is independent by default.
        dryRun:
          type: boolean
          description: Validates a save, and writes nothing. It needs a lock, and excludes `clear`, `user` and `release`.
        waited: { type: boolean, description: "The caller has taken its lock only for this save, after 423." }
        attributes:
          $ref: "#/components/schemas/Attributes"
          description: Without this field, the call gets 412 `snapshot-outdated` if another request has interfered.
        read: { type: array, items: { type: string }, description: The attributes that were read before any write. }
        listed: { enum: [names, values], description: What the application has listed. }
        whole: { type: boolean, description: "The reads are unknown, so a change replaces the whole session." }
        byAttribute:
          type: boolean
          description: Merges each attribute separately, as Spring Session's stores do.
        method: { type: string, description: That of the web request. }
        route: { type: string, description: "Its route's pattern, or else its path, for the list of conflicts." }
        framework: { type: string, description: "The client's framework, such as `express`." }
        status: { type: integer, description: That of its response. Absent for an explicit save. }
        deferred: { type: boolean, description: "It repeats an explicit save, whose failure the handler has not seen." }
    ConflictCounts:
      type: object
      properties:
        attribute: { type: string, description: "Empty for conflicts over a login, logout or expiry." }
        overwritten: { type: integer }
        dropped: { type: integer }
        refused: { type: integer }
    WithBinary:
      type: string
      description: |
        One line of JSON, followed by raw bytes. Beside `attributes`, `"binary": {NAME: [OFFSET, LENGTH]}` locates binary
        attributes in those bytes. With `Accept: application/vnd.klatch.session`, sessions are returned in this form.
    WithValues:
      type: string
      description: |
        The JSON as one line, in which an item has `length` in place of `value`. The values follow as raw bytes, in order.
        A get responds in this form if it has any value, and the request has `Accept: application/vnd.klatch.values`.
    Lock:
      type: object
      required: [token]
      properties:
        token: { $ref: "#/components/schemas/Version" }
        session: { $ref: "#/components/schemas/Session", description: Present only in the response to POST. }
    Readiness:
      type: object
      required: [node, ready, state, problems]
      properties:
        id: { type: string, description: "`CLUSTER-NODE`, which identifies this node once it has reached its store." }
        node: { type: string }
        ready: { type: boolean }
        state: { type: string }
        problems: { type: array, items: { $ref: "#/components/schemas/NodeProblem" } }
    NodeProblem:
      type: object
      required: [name, text, since]
      properties:
        name:
          type: string
          description: "For example, `store-down`. See docs/operations/troubleshooting.md for the full list."
        text: { type: string, description: The problem and its remedy. }
        since: { type: string, format: date-time }
    Member:
      type: object
      required: [name, address, state, self]
      properties:
        name: { type: string }
        address: { type: string }
        http: { type: string }
        admin: { type: string }
        release: { type: string }
        state:
          enum: [joining, ready, draining, stopped, failed]
          description: A node is listed as `stopped` while it still belongs to the embedded store.
        self: { type: boolean }
        role: { enum: [voter, spare], description: Absent unless the node holds data of the embedded store. }
        leader: { type: boolean, description: The node leads the embedded store. }
        lag:
          type: integer
          description: The log entries by which its data trails the newest. Absent if its store does not respond.
    DocumentID: { type: string, minLength: 1, description: "The document ID, unencoded, of 1 to 1024 bytes." }
    DocumentIfMatch: { type: string, description: "The required version, or `*` to require that the document exists." }
    DocumentIfNoneMatch: { const: "*", description: Requires that the document does not exist. }
    Problem:
      type: object
      required: [type, title, status, detail]
      properties:
        type: { type: string }
        title: { type: string }
        status: { type: integer }
        detail: { type: string }
        replaced: { type: boolean, description: A login has just replaced the cookie. Do not create a session. }
        ended: { type: boolean, description: "With `session-exists`: the secret's session has ended." }
        outcome:
          enum: [dropped, ended]
          description: |
            The web request goes on. With `dropped`, it is a page whose changes are lost; send its response without
            cookies. With `ended`, it is a logout that has succeeded by deleting the session.
        warning: { type: string, description: Describes a conflict for the application's log. }
        clusterWide: { type: boolean, description: Every node would refuse. Do not try another. }
        currentVersion: { $ref: "#/components/schemas/Version" }
        document: { type: string, description: The document whose condition failed. }
