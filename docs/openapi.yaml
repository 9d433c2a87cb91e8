openapi: 3.1.0
info:
  title: klatch
  version: "1"
  license: { name: Apache 2.0, identifier: Apache-2.0 }
  description: |
    Sessions and small documents for the servers behind a load balancer.

    **Listeners.** `/v1/cluster`, `/v1/tenants`, `/v1/coherence`, `/v1/keyring`, `/v1/stamps` and `/metrics` are on the admin listener
    (`--admin`) only. `/healthz` and `/readyz` are on every listener and need no token. Everything else is on the public listener
    (`--http`) and on the admin listener.

    **Tokens.** If the node has a token file (`--api-tokens`), send your token as `Authorization: Bearer TOKEN`. `security` names the scope
    that an operation needs. Each scope includes the ones before it: metrics, read, write, admin. Operations on the node or the cluster need
    the scope for all tenants. Without a token the answer is 401; if the scope is too small, 403.

    **Tenants.** On the public listener, the host of the request selects the tenant. On the admin listener, the header `Klatch-Tenant` does;
    without it you get the default tenant. A request over a limit of its tenant gets 429 with Retry-After. A host without a tenant gets 421,
    if the nodes refuse such hosts.

    **Formats.** Versions are decimal strings, because JavaScript cannot hold 64-bit integers. Durations are `"30m"`, a number of seconds,
    or `"never"`. Times are RFC 3339. Unknown query parameters are refused.

    **Answers.** Errors are problem documents (RFC 9457) whose `type` is `urn:klatch:error:NAME`. `Klatch-Node` names the node that answered.
    A malformed request line, or headers over 64 KiB, are answered in plain text.
servers:
  - { url: "http://127.0.0.1:7070", description: A node on the same machine. }
  - { url: "http://127.0.0.1:7071", description: "The admin listener (`--admin`)." }
security: []
paths:
  /v1/sessions:
    post:
      operationId: createSession
      security: [{ token: [write] }]
      summary: Create a session
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                attributes: { $ref: "#/components/schemas/Attributes" }
                idle: { $ref: "#/components/schemas/Duration" }
                absolute: { $ref: "#/components/schemas/Duration" }
                principal: { type: string, maxLength: 256 }
                label: { $ref: "#/components/schemas/Label" }
                remember: { $ref: "#/components/schemas/Remember" }
      responses:
        "201":
          description: The session is saved. Location is its URL, and ETag its version. No later answer contains the secret.
          headers:
            Location: { schema: { type: string } }
            ETag: { schema: { type: string } }
            Klatch-Set-Cookie: { $ref: "#/components/headers/SetCookie" }
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Session"
                  - type: object
                    required: [secret]
                    properties: { secret: { type: string, description: The secret part of the browser's cookie. } }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "413": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/sessions/{id}:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
    get: &getSession
      operationId: getSession
      security: [{ token: [read] }]
      summary: Read a session
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/Passive"
        - $ref: "#/components/parameters/After"
        - { name: If-None-Match, in: header, schema: { type: string } }
      responses:
        "200":
          description: The session.
          headers: { ETag: { schema: { type: string } } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Session" } } }
        "304": { description: The version is one of If-None-Match. }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    patch: &updateSession
      operationId: updateSession
      security: [{ token: [write] }]
      summary: Change attributes
      description: |
        The body is a JSON merge patch (RFC 7396) of the attributes: `{"name": "ann"}` sets one and leaves the others. `null` removes an
        attribute; to store a null, use POST or PUT. If another request saves first, the patch is applied again to the newest revision.
      parameters: &changeParameters
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/Conflict"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/Passive"
        - $ref: "#/components/parameters/After"
        - $ref: "#/components/parameters/Lease"
        - $ref: "#/components/parameters/Release"
        - $ref: "#/components/parameters/Wait"
      requestBody:
        required: true
        content: { application/merge-patch+json: { schema: { $ref: "#/components/schemas/Attributes" } } }
      responses: &changeResponses
        "200":
          description: Saved.
          headers: { ETag: { schema: { type: string } } }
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
      description: The body has all attributes by name. The session loses those that are not in it.
      parameters: *changeParameters
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Attributes" } } }
      responses: *changeResponses
    delete: &deleteSession
      operationId: deleteSession
      security: [{ token: [write] }]
      summary: End a session on all nodes
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IfMatch"
      responses:
        "204":
          description: |
            The session has ended, now or before. No node answers from an old copy, except the nodes in Klatch-Unconfirmed.
          headers:
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { description: "Only with If-Match: there is no such session." }
        "412": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/sessions/{id}/add:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
    post: &addToSession
      operationId: addToSession
      security: [{ token: [write] }]
      summary: Add to numbers
      description: |
        The body has what to add to each attribute: `{"visits": 1}`. The sums are made on the newest revision, so parallel requests
        all count, whichever nodes serve them. An attribute that is missing or is no whole number counts as 0.
      parameters: *changeParameters
      requestBody:
        required: true
        content: { application/json: { schema: { type: object, additionalProperties: { type: integer, format: int64 } } } }
      responses: *changeResponses
  /v1/sessions/{id}/append:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
    post: &appendToSession
      operationId: appendToSession
      security: [{ token: [write] }]
      summary: Add items to the ends of lists
      description: |
        The body has one item for each attribute: `{"cart": "book"}`. The items of parallel requests are all kept, whichever nodes
        serve them. An attribute that is missing or is no list counts as an empty list.
      parameters: *changeParameters
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Attributes" } } }
      responses: *changeResponses
  /v1/principals/{name}/sessions:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string, maxLength: 256 } }
    get:
      operationId: listPrincipalSessions
      security: [{ token: [read] }]
      summary: List a user's live sessions, oldest first
      responses:
        "200":
          description: The sessions. The list is empty if the principal is unknown.
          content:
            application/json:
              schema:
                type: object
                properties:
                  principal: { type: string }
                  sessions:
                    type: array
                    items:
                      type: object
                      properties:
                        id: { type: string }
                        label: { type: string }
                        bound: { type: string, format: date-time, description: When the user logged in. }
                        lastAccess: { type: string, format: date-time }
                        route: { type: string, description: The node that saved the session last. }
        "503": { $ref: "#/components/responses/Problem" }
    delete:
      operationId: deletePrincipalSessions
      security: [{ token: [write] }]
      summary: End all sessions of a user on all nodes
      description: It takes one write, however many sessions there are. Logins after it are not affected.
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "204":
          description: The sessions have ended.
          headers:
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/sessions/{id}/lease:
    parameters:
      - { name: id, in: path, required: true, schema: { type: string, pattern: "^[A-Za-z0-9_-]{27}$" } }
    post: &acquireLease
      operationId: acquireLease
      security: [{ token: [write] }]
      summary: Lock a session, so that only you can change it
      description: |
        Waits while another client has the lock. The lock ends after `ttl` unless you renew it. Other clients can still read the session,
        and can delete it.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                ttl: { $ref: "#/components/schemas/Duration", description: "How long the lock lives, from 100ms to 10m. Default: 30s." }
                wait: { $ref: "#/components/schemas/Duration", description: "How long to wait for the lock, at most 1m; 0 does not wait. Default: the setting `session.lease-wait`." }
      responses:
        "200":
          description: You have the lock. The answer has its token and the session.
          headers:
            ETag: { schema: { type: string } }
            Klatch-Lease: { description: The token of the lock., schema: { $ref: "#/components/schemas/Version" } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Lease" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "423": { $ref: "#/components/responses/Locked" }
        "503": { $ref: "#/components/responses/Problem" }
    put: &renewLease
      operationId: renewLease
      security: [{ token: [write] }]
      summary: Renew a lock, through any node
      parameters:
        - $ref: "#/components/parameters/HeldLease"
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                ttl: { $ref: "#/components/schemas/Duration", description: "How long the lock lives from now on. Default: 30s." }
      responses:
        "200":
          description: The lock is renewed. Its token is the same.
          headers: { Klatch-Lease: { schema: { $ref: "#/components/schemas/Version" } } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Lease" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    delete: &releaseLease
      operationId: releaseLease
      security: [{ token: [write] }]
      summary: Release a lock, through any node
      parameters:
        - $ref: "#/components/parameters/HeldLease"
      responses:
        "204": { description: The lock is released. }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/session:
    description: |
      The session of a browser. Your web server sends the value of the browser's cookie as `Klatch-Session`; everything else is
      as for `/v1/sessions/{id}`. If an answer has the header `Klatch-Set-Cookie`, send its value to the browser as `Set-Cookie`.
    parameters: [{ $ref: "#/components/parameters/Session" }]
    get: { <<: *getSession, operationId: getCurrentSession }
    patch: { <<: *updateSession, operationId: updateCurrentSession }
    put: { <<: *replaceSession, operationId: replaceCurrentSession }
    delete: { <<: *deleteSession, operationId: deleteCurrentSession }
  /v1/session/add:
    parameters: [{ $ref: "#/components/parameters/Session" }]
    post: { <<: *addToSession, operationId: addToCurrentSession }
  /v1/session/append:
    parameters: [{ $ref: "#/components/parameters/Session" }]
    post: { <<: *appendToSession, operationId: appendToCurrentSession }
  /v1/session/lease:
    parameters: [{ $ref: "#/components/parameters/Session" }]
    post: { <<: *acquireLease, operationId: acquireCurrentLease }
    put: { <<: *renewLease, operationId: renewCurrentLease }
    delete: { <<: *releaseLease, operationId: releaseCurrentLease }
  /v1/session/rotate:
    parameters: [{ $ref: "#/components/parameters/Session" }]
    post:
      operationId: rotateCurrentSession
      security: [{ token: [write] }]
      summary: Give a session a new secret and id; do this at every login
      description: |
        At a login, `principal` names the user to whom the session belongs from now on. The new secret is only in `Klatch-Set-Cookie`.
        Requests that loaded the session before can still save into it, but do not learn the new id or secret. For ten seconds, the old
        cookie reads the session as it was before, and cannot change it. After that it is useless.

        If another request has given the session a new id first, a login with `principal` makes a second session from the state that the
        old cookie still reads. Without `principal` the answer is 409 `session-replaced`.
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                principal: { type: string, maxLength: 256 }
                label: { $ref: "#/components/schemas/Label" }
                remember: { $ref: "#/components/schemas/Remember" }
      responses:
        "200":
          description: The session, with its new id.
          headers:
            ETag: { schema: { type: string } }
            Location: { schema: { type: string } }
            Klatch-Set-Cookie: { $ref: "#/components/headers/SetCookie" }
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Session" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "423": { $ref: "#/components/responses/Locked" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/documents/{id}:
    parameters:
      - name: id
        in: path
        required: true
        description: "An id that you choose, of 1 to 1024 bytes. Encode everything but letters, digits and `-_.~`: a slash is `%2F`."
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
          description: The document, with the content type that it was stored with.
          headers: { ETag: { schema: { type: string } } }
          content: { "*/*": { schema: {} } }
        "304": { description: The version is one of If-None-Match. }
        "400": { $ref: "#/components/responses/Problem" }
        "404":
          description: There is no such document (`document-gone`).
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
        - { name: If-None-Match, in: header, description: "`*` creates only: if there is one already, the answer is 412.", schema: { const: "*" } }
        - name: ttl
          in: query
          description: "How long the document lives from now on: a second to a hundred years. Default: for ever."
          schema: { $ref: "#/components/schemas/Duration" }
      requestBody:
        description: "Any bytes. They are kept with their Content-Type, of at most 256 bytes. Default: application/octet-stream."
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
            The document is deleted, now or before. No node answers from an old copy, except the nodes in Klatch-Unconfirmed.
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
      summary: Change several documents in one step
      description: |
        All writes are made, or none if a condition is not met. The conditions still hold at the moment of the writes. Each document may occur
        once, in `reads` or in `writes`, and 60 are allowed. The body may have eight times `session.max-bytes`, but at most 20 MiB.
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
                  description: Documents that stay as they are. Each needs a condition.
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
                    description: "Documents to write or to delete. Each needs one of `json`, `base64` and `delete`."
                    required: [document]
                    additionalProperties: false
                    properties:
                      document: { $ref: "#/components/schemas/DocumentID" }
                      ifMatch: { $ref: "#/components/schemas/DocumentIfMatch" }
                      ifNoneMatch: { $ref: "#/components/schemas/DocumentIfNoneMatch" }
                      json: { description: "The new content: any JSON value. It is kept as you send it." }
                      base64: { type: string, contentEncoding: base64, description: "The new content, if it is not JSON." }
                      contentType: { type: string, maxLength: 256, description: "Default: application/json for `json`, application/octet-stream for `base64`." }
                      ttl: { $ref: "#/components/schemas/Duration" }
                      delete: { type: boolean }
      responses:
        "200":
          description: All writes are made. The answer has the new versions, in the order of `writes`. For a deleted document, it is the version of the deletion.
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
          description: "A condition is not met. `document` names the document, and `currentVersion` its version; without it, there is no such document."
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        "413": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/events:
    get:
      operationId: streamEvents
      security: [{ token: [read] }]
      summary: Follow changes of sessions, documents and cached pages, as server-sent events
      description: |
        `event` is `created`, `changed`, `destroyed`, `expired` or `rotated`. `data` names the `session` and its principal, or the
        `document`, and the version. Read it with `Klatch-After: VERSION` to see at least this change. For cached pages, `data` names the
        changed `urls`, as paths, and the principal if it is known.

        Each event comes once. The events of one session or document come in order, whichever node published them. To continue after a
        lost connection, send Last-Event-ID to any node. The event `reset` says that you may have missed some: read again what you follow.
        A client that does not read is disconnected.

        A document whose id is over 240 bytes, or begins with `#`, is named by its hash: `#` and the SHA-256 of the id in base64url.
      parameters:
        - name: topic
          in: query
          required: true
          description: "`session:ID`, `document:ID`, `principal:NAME`, `url:/PATH`, `url:/PATH*` or `tenant`. Up to 64."
          schema: { type: array, items: { type: string } }
        - { name: Last-Event-ID, in: header, schema: { type: string } }
      responses:
        "200":
          description: A stream that ends when the node drains.
          content: { text/event-stream: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/cluster:
    get:
      operationId: getCluster
      security: [{ token: [read] }]
      summary: Show the nodes of the cluster
      responses:
        "200":
          description: This node, and all members by name.
          content:
            application/json:
              schema:
                type: object
                properties:
                  node: { type: string }
                  ready: { type: boolean }
                  state: { type: string }
                  members: { type: array, items: { $ref: "#/components/schemas/Member" } }
                  store: { type: string, description: "For people: where the data is, and which failures it survives. It is empty if the store does not tell." }
                  problems: { type: array, items: { $ref: "#/components/schemas/NodeProblem" } }
  /v1/cluster/join:
    post:
      operationId: joinCluster
      security: [{ token: [admin] }]
      summary: Join other nodes, by their gossip addresses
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
      summary: Stop the node after load balancers have noticed that it is not ready
      responses: { "202": { description: The node is stopping. } }
  /v1/cluster/leave:
    post:
      operationId: leaveCluster
      security: [{ token: [admin] }]
      summary: Stop the node as soon as its running requests have ended
      responses: { "202": { description: The node is stopping. } }
  /v1/cluster/forget:
    post:
      operationId: forgetNode
      security: [{ token: [admin] }]
      summary: Make all nodes forget a lost node that will not come back
      requestBody:
        required: true
        content:
          application/json:
            schema: { type: object, required: [name], properties: { name: { type: string } } }
      responses:
        "200":
          description: All live nodes have forgotten it.
          content:
            application/json:
              schema: { type: object, properties: { forgotten: { type: string } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/overview:
    get:
      operationId: getOverview
      security: [{ token: [read] }]
      summary: Say how the whole cluster is, as the console and `klatch top` do
      responses:
        "200":
          description: What the nodes have reported in the last seconds. The texts are for people, and may change with a release.
          content:
            application/json:
              schema:
                type: object
                properties:
                  well: { type: boolean }
                  sentence: { type: string }
                  ready: { type: string, description: How many nodes are ready. }
                  troubles:
                    type: array
                    items:
                      type: object
                      properties:
                        name: { type: string }
                        nodes: { type: array, items: { type: string } }
                        text: { type: string, description: "What is wrong, and what to do." }
                  charts:
                    type: array
                    items:
                      type: object
                      properties:
                        title: { type: string }
                        unit: { type: string }
                        now: { type: string }
                        p99: { type: string, description: "The 99th percentile, if `now` is a median." }
                        values: { type: array, items: {}, description: "A number or null for each 5 s of the last 15 minutes, the newest last. Times are in seconds." }
                  nodes:
                    type: array
                    items:
                      type: object
                      properties:
                        name: { type: string }
                        state: { type: string, description: "The state of the member, `silent`, or the name of its first problem." }
                        look: { type: string, enum: [well, moving, wrong] }
                        load:
                          type: object
                          properties:
                            requests: { type: number, description: Per second. }
                            latency: { type: number, description: "The 99th percentile of requests, in seconds." }
                            store: { type: number, description: The same for operations of the store. }
                            processors: { type: number }
                            memory: { type: integer, description: Bytes. }
  /v1/logs:
    get:
      operationId: getLogs
      security: [{ token: [admin] }]
      summary: Read the last lines of the logs of all nodes
      parameters:
        - name: after
          in: query
          schema: { type: array, items: { type: string } }
          description: To get only new lines, send `POSITION@NODE` for each entry in `next` of the previous answer.
      responses:
        "200":
          description: The lines, sorted by time. Each node keeps 200 KiB of them.
          content:
            application/json:
              schema:
                type: object
                properties:
                  lines:
                    type: array
                    items:
                      type: object
                      properties:
                        time: { type: string, format: date-time }
                        node: { type: string }
                        level: { type: string }
                        logger: { type: string }
                        message: { type: string }
                        fields: { type: object }
                  next: { type: object, additionalProperties: { type: integer }, description: The position of each node. }
                  lost: { type: integer, description: How many lines after the positions the nodes no longer have. }
                  silent: { type: array, items: { type: string }, description: The nodes that have not answered. }
        "400": { $ref: "#/components/responses/Problem" }
  /v1/store/backup:
    get:
      operationId: getBackup
      security: [{ token: [admin] }]
      summary: Copy all records of the store, as they are at one moment
      description: >-
        `klatch store restore` puts the backup into a store. Each line is a JSON object. The last line has the number of records and a checksum of the
        lines before it. If it is missing, the backup is incomplete. It also has a `warning` if the backup contains unencrypted Redis keys,
        which may contain session cookies.
      responses:
        "200": { description: The records., content: { application/x-ndjson: { schema: { type: string } } } }
        "503": { $ref: "#/components/responses/Problem" }
  /debug/pprof/{name}:
    get:
      operationId: getProfile
      security: [{ token: [admin] }]
      summary: Show where the node spends time or memory
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: "`profile` for the processor, `heap`, `allocs` or `goroutine`." }
        - { name: seconds, in: query, schema: { type: integer, minimum: 1, maximum: 300, default: 30 }, description: How long the node records `profile`. }
      responses:
        "200": { description: A profile for `go tool pprof`., content: { application/octet-stream: { schema: { type: string } } } }
        "400": { $ref: "#/components/responses/Problem" }
        "404": { $ref: "#/components/responses/Problem" }
  /v1/coherence:
    post:
      operationId: startCoherenceCheck
      security: [{ token: [admin] }]
      summary: Start a check whether copies in the memory of all nodes are too old
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                samples: { type: integer, minimum: 1, maximum: 100000, default: 1000, description: "How many sessions and documents each node checks." }
                after: { type: array, maxItems: 8, items: { $ref: "#/components/schemas/Duration" }, description: "When to compare them with the store, at most 10m from now. Default: 1s, and then 10s and 50s if a copy was too old." }
      responses:
        "202":
          description: All live nodes have started.
          content:
            application/json:
              schema: { type: object, properties: { id: { type: string }, lasts: { $ref: "#/components/schemas/Duration" } } }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/coherence/{id}:
    parameters: [{ name: id, in: path, required: true, schema: { type: string } }]
    get:
      operationId: getCoherenceCheck
      security: [{ token: [read] }]
      summary: Show the results of a check so far; they are kept for ten minutes
      responses:
        "200":
          description: The results by node. `bound` is how old a copy may be.
          content:
            application/json:
              schema:
                type: object
                properties:
                  done: { type: boolean }
                  bound: { $ref: "#/components/schemas/Duration" }
                  nodes:
                    type: array
                    items:
                      type: object
                      properties:
                        node: { type: string }
                        sampled: { type: integer }
                        looks:
                          type: array
                          items:
                            type: object
                            properties:
                              after: { $ref: "#/components/schemas/Duration" }
                              served: { type: integer, description: Copies that the node would answer from. }
                              stale: { type: integer, description: "Copies among these that are still older than what the store had when the check started." }
                        done: { type: boolean }
                        error: { type: string, description: Why the node stopped checking. }
  /v1/keyring:
    get:
      operationId: getKeyring
      security: [{ token: [admin] }]
      summary: Show the fingerprints of the secrets that the nodes accept
      responses:
        "200": { $ref: "#/components/responses/Keyring" }
  /v1/keyring/install:
    post:
      operationId: installSecret
      security: [{ token: [admin] }]
      summary: Make all nodes accept a new secret
      description: From another machine, this needs TLS.
      requestBody:
        required: true
        content:
          application/json:
            schema: { type: object, required: [secret], properties: { secret: { type: string, description: "32 random bytes in base64." } } }
      responses:
        "200": { $ref: "#/components/responses/Keyring" }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/keyring/use:
    post:
      operationId: useSecret
      security: [{ token: [admin] }]
      summary: Make all nodes use a secret that they accept
      description: "The answer is 409 if a node cannot be reached, does not accept the secret, or has not saved it."
      requestBody:
        required: true
        content:
          application/json:
            schema: { type: object, required: [fingerprint], properties: { fingerprint: { type: string, minLength: 6, description: "The fingerprint of the secret, or enough of its beginning to tell it from the others." } } }
      responses:
        "200": { $ref: "#/components/responses/Keyring" }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/keyring/remove:
    post:
      operationId: removeSecret
      security: [{ token: [admin] }]
      summary: Make all nodes refuse an old secret
      description: "The answer is 409 if a node cannot be reached, still uses the secret, or would use another secret than the others after a restart."
      requestBody:
        required: true
        content:
          application/json:
            schema: { type: object, required: [fingerprint], properties: { fingerprint: { type: string, minLength: 6, description: "The fingerprint of the secret, or enough of its beginning to tell it from the others." } } }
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
        - { name: after, in: query, description: The last name of the previous page., schema: { type: string } }
        - { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 1000, default: 1000 } }
      responses:
        "200":
          description: "One page. If there are more, it has `next`: send that as `after`."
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
      summary: Create or replace many tenants at once
      description: "All are written, or none. Use this to move a host from one tenant to another. Other tenants stay as they are."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                tenants: { type: array, minItems: 1, maxItems: 1000, items: { $ref: "#/components/schemas/TenantDraft" } }
      responses:
        "200":
          description: The tenants as they are now.
          content: { application/json: { schema: { type: object, properties: { tenants: { type: array, items: { $ref: "#/components/schemas/Tenant" } } } } } }
        "400": { $ref: "#/components/responses/Problem" }
        "409": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/tenants/{name}:
    parameters:
      - { name: name, in: path, required: true, schema: { type: string, pattern: "^[a-z0-9-]{1,63}$" } }
    get:
      operationId: getTenant
      security: [{ token: [read] }]
      summary: Show a tenant
      parameters:
        - { name: If-None-Match, in: header, schema: { type: string } }
      responses:
        "200":
          description: The tenant.
          headers: { ETag: { schema: { type: string } } }
          content: { application/json: { schema: { $ref: "#/components/schemas/Tenant" } } }
        "304": { description: The version is one of If-None-Match. }
        "404": { $ref: "#/components/responses/Problem" }
    put:
      operationId: putTenant
      security: [{ token: [admin] }]
      summary: Create a tenant, or replace its hosts and settings
      description: The other nodes know the tenant some milliseconds later.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
        - { name: If-None-Match, in: header, description: "`*` creates only: if there is one already, the answer is 412.", schema: { const: "*" } }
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
      description: A new tenant of the same name begins empty.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
      responses:
        "204":
          description: No node serves the tenant any more, except the nodes in Klatch-Unconfirmed.
          headers:
            Klatch-Unconfirmed: { $ref: "#/components/headers/Unconfirmed" }
        "404": { $ref: "#/components/responses/Problem" }
        "412": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/stamps:
    get:
      operationId: getStamps
      security: [{ token: [read] }]
      summary: Show the current epoch, and whether an object from an earlier epoch is still valid
      parameters:
        - { name: fetched, in: query, description: "The epoch that was current when the object's fetch began.", schema: { $ref: "#/components/schemas/Version" } }
        - { name: scope, in: query, description: "What the object belongs to, such as `tag:red`.", schema: { type: array, items: { type: string } } }
      responses:
        "200":
          description: What this node knows. It knows a purge at most three seconds after the purge was answered.
          content:
            application/json:
              schema:
                type: object
                properties:
                  epoch: { $ref: "#/components/schemas/Version" }
                  alive: { type: boolean, description: "Only with `fetched`." }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
    post:
      operationId: raiseStamps
      security: [{ token: [write] }]
      summary: Invalidate, on all nodes, all objects of some scopes that were fetched before now
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: Send either `scopes` or `all`.
              properties:
                scopes: { type: array, minItems: 1, maxItems: 1024, items: { type: string, minLength: 1, maxLength: 128 } }
                all: { type: boolean }
      responses:
        "200": { $ref: "#/components/responses/Receipt" }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /v1/purge:
    post:
      operationId: purge
      security: [{ token: [write] }]
      summary: Purge pages from the caches of all nodes
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: "Pages that match one of these are purged. Send at least one."
              properties:
                urls: { type: array, items: { type: string }, description: "Whole URLs, or paths. The host is ignored." }
                tags: { type: array, items: { type: string }, description: "Tags, which the origin sends as `Surrogate-Key` or `Cache-Tag`." }
                groups: { type: array, items: { type: string }, description: "Groups, which the origin sends as `Cache-Groups` (RFC 9875)." }
                prefix: { type: string, description: "A path and everything below it: `/a` matches `/a`, `/a?b` and `/a/b`, but not `/ab`." }
                all: { type: boolean }
                principal: { type: string, description: "A user whose followers get an event too, besides the followers of the URLs and the prefix." }
                soft: { type: boolean, description: "Only mark the pages as stale. The cache may still send them while it fetches new ones, if the origin allows that." }
      responses:
        "200": { $ref: "#/components/responses/Receipt" }
        "400": { $ref: "#/components/responses/Problem" }
        "503": { $ref: "#/components/responses/Problem" }
  /metrics:
    get:
      operationId: getMetrics
      security: [{ token: [metrics] }]
      summary: Get the metrics, for Prometheus
      responses: { "200": { description: "Metrics in the text format of Prometheus." } }
  /healthz:
    get:
      operationId: getHealth
      summary: Ask whether the process runs
      responses: { "200": { description: It runs. } }
  /readyz:
    get:
      operationId: getReadiness
      summary: Ask whether load balancers may send requests
      responses:
        "200": { description: "Yes. `problems` lists what the node cannot do now, such as `store-down`: sessions can only be read, from memory.", content: { application/json: { schema: { $ref: "#/components/schemas/Readiness" } } } }
        "503": { description: "No. `state` says why: `joining`, `draining`, or the name of a problem.", content: { application/json: { schema: { $ref: "#/components/schemas/Readiness" } } } }
components:
  securitySchemes:
    token: { type: http, scheme: bearer }
  parameters:
    Consistency:
      name: consistency
      in: query
      description: |
        `session` (default): at least as new as Klatch-After. `local`: any saved revision. `latest`: what the store has now.
      schema: { enum: [session, local, latest] }
    Passive: { name: passive, in: query, description: Do not extend the life of the session., schema: { type: boolean } }
    After: { name: Klatch-After, in: header, description: The answer must be at least as new as this version., schema: { $ref: "#/components/schemas/Version" } }
    IfMatch: { name: If-Match, in: header, description: "Change only this version, by its ETag; else the answer is 412.", schema: { type: string } }
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: |
        A string in quotes of up to 1024 bytes, new for each request. If you send the request again with the same key within 24 hours, to any
        node, it is not applied again, and you get the first answer. Other content with the same key gets 422, and a repetition while the
        first request is running may get 409.
      schema: { type: string }
      example: '"8e03978e-40d5-43e8-bc93-6894a57f9324"'
    Conflict:
      name: conflict
      in: query
      description: |
        What to do if another request has changed the same attribute meanwhile. `merge` (default): this request wins. `strict`: change
        nothing and answer 409.
      schema: { enum: [merge, strict] }
    Lease:
      name: Klatch-Lease
      in: header
      description: "The token of your lock. If you have lost the lock, nothing is changed and the answer is 409."
      schema: { $ref: "#/components/schemas/Version" }
    Session:
      name: Klatch-Session
      in: header
      required: true
      description: The value of the browser's session cookie.
      schema: { type: string }
    HeldLease: { name: Klatch-Lease, in: header, required: true, description: The token of your lock., schema: { $ref: "#/components/schemas/Version" } }
    Release: { name: release, in: query, description: Release the lock in the same write., schema: { type: boolean } }
    Wait:
      name: wait
      in: query
      description: |
        How long to wait while another client has locked the session; then the answer is 423. At most 1m; 0 does not wait. Default: the
        setting `session.lease-wait`.
      schema: { $ref: "#/components/schemas/Duration" }
  headers:
    Unconfirmed:
      description: |
        Nodes that have not confirmed the change within a second, separated by commas. They may answer from an old copy for up to three
        seconds; after that they check each read against the store. Without this header, every live node has confirmed.
      schema: { type: string }
    SetCookie:
      description: |
        Send this value to the browser as `Set-Cookie`. With `cookie.secure: auto`, the cookie is `Secure` if your request came by TLS or
        with `X-Forwarded-Proto: https`.
      schema: { type: string }
    End:
      description: "The version of the deletion, if the store still has it. Send it with later reads, and no node shows you the old document."
      schema: { $ref: "#/components/schemas/Version" }
  responses:
    Receipt:
      description: |
        The store has the purge. The `acknowledged` nodes have confirmed it. The `unconfirmed` ones have not within a second: they may use old
        pages until `bound` is over, and then check each use against the store.
      content:
        application/json:
          schema:
            type: object
            properties:
              epoch: { $ref: "#/components/schemas/Version" }
              acknowledged: { type: array, items: { type: string } }
              unconfirmed: { type: array, items: { type: string } }
              bound: { $ref: "#/components/schemas/Duration" }
    Locked:
      description: Another client has locked the session for longer than this request could wait. Nothing was changed.
      headers: { Retry-After: { schema: { type: integer } } }
      content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
    Keyring:
      description: The secrets of all nodes.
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
                    secrets: { type: [array, "null"], items: { type: string }, description: "Fingerprints: first the secret that the node uses, then the others that it accepts. Null if the node cannot be reached." }
                    saved: { type: [array, "null"], items: { type: string }, description: Fingerprints of the secrets that the node has saved for its next start. }
                    problem: { type: string, description: What is wrong with this node. }
                    restarting: { type: boolean, description: "With a `cluster:` store: the node's member has yet to restart with these secrets. `use` is refused meanwhile." }
    Problem:
      description: An error. `detail` says what to do next.
      content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
  schemas:
    TenantDraft:
      type: object
      additionalProperties: false
      properties:
        name: { type: string, pattern: "^[a-z0-9-]{1,63}$", description: Only needed if the path does not name the tenant. }
        hosts:
          type: array
          maxItems: 100
          description: |
            Names such as `shop.example.com`, IP addresses, or `*.example.com` for all names with one label in place of the `*`. Upper case,
            ports and a final dot are ignored. A host can belong to one tenant only.
          items: { type: string }
        settings:
          type: object
          maxProperties: 100
          description: "Settings of this tenant, by their keys in the configuration file, such as `session.idle` or `changes.feed`."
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
    Duration: { type: [string, number], examples: ["30m", 1800, "never"] }
    Remember:
      type: boolean
      default: false
      description: |
        With `true`, the browser keeps the cookie after it is closed: until the absolute limit of the session, or for 400 days.
    Label: { type: string, maxLength: 256, description: "By which the user can recognise the session, such as the name of a device." }
    Attributes:
      type: object
      additionalProperties: true
      description: |
        Any JSON values by name. They come back as you sent them. Bytes that a Go program has stored are shown as {"$base64": "…"}.
    Session:
      type: object
      required: [id, version, created, lastAccess, idle, absolute, principal, route, attributes]
      properties:
        id: { type: string, description: "The name of the session. It is no secret: it cannot be used to log in." }
        version: { $ref: "#/components/schemas/Version" }
        created: { type: string, format: date-time }
        lastAccess: { type: string, format: date-time }
        idle: { $ref: "#/components/schemas/Duration" }
        absolute: { $ref: "#/components/schemas/Duration" }
        principal: { type: string }
        route: { type: string }
        attributes: { $ref: "#/components/schemas/Attributes" }
    Lease:
      type: object
      required: [token]
      properties:
        token: { $ref: "#/components/schemas/Version" }
        session: { $ref: "#/components/schemas/Session", description: "Only in the answer to POST." }
    Readiness:
      type: object
      required: [node, ready, state, problems]
      properties:
        node: { type: string }
        ready: { type: boolean }
        state: { type: string }
        problems: { type: array, items: { $ref: "#/components/schemas/NodeProblem" } }
    NodeProblem:
      type: object
      required: [name, text, since]
      properties:
        name: { type: string, description: "Such as store-down. docs/how-to/troubleshooting.md lists all." }
        text: { type: string, description: "What is wrong, and what to do about it." }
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
        state: { enum: [joining, ready, draining, vanished] }
        self: { type: boolean }
    DocumentID: { type: string, minLength: 1, description: "The id, of 1 to 1024 bytes, without any encoding." }
    DocumentIfMatch: { type: string, description: "The version that the document must have, or `*` if it must exist." }
    DocumentIfNoneMatch: { const: "*", description: There must be no such document. }
    Problem:
      type: object
      required: [type, title, status, detail]
      properties:
        type: { type: string }
        title: { type: string }
        status: { type: integer }
        detail: { type: string }
        currentVersion: { $ref: "#/components/schemas/Version" }
        document: { type: string, description: The document whose condition was not met. }
