openapi: 3.1.0
info:
  title: The House
  version: "1"
  license: { name: Apache 2.0, identifier: Apache-2.0 }
  description: |
    A blackjack casino that runs on several servers. Any server can handle any request.

    Every operation carries a client ID (`uid`) and an operation ID (`oid`) that is unique per client. After a 503 or no
    response, retry with the same IDs on any server. The casino applies each operation only once.
servers:
  - { url: "http://127.0.0.1:8080" }
security: []
paths:
  /savePlayer:
    post:
      operationId: savePlayer
      summary: Create or update a player, issuing chips to match the balance
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, id, name, balance]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                id: { $ref: "#/components/schemas/id" }
                name: { $ref: "#/components/schemas/name" }
                balance: { $ref: "#/components/schemas/balance" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /createTable:
    post:
      operationId: createTable
      summary: Open a table, unless it already exists
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, name]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                name: { $ref: "#/components/schemas/name" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /joinTable:
    post:
      operationId: joinTable
      summary: Seat a player, who leaves any other table first
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, playerID, tableName]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                playerID: { $ref: "#/components/schemas/playerID" }
                tableName: { $ref: "#/components/schemas/tableName" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /leaveTable:
    post:
      operationId: leaveTable
      summary: Free a player's seat. A hand in progress stays in play
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, playerID]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                playerID: { $ref: "#/components/schemas/playerID" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /placeBet:
    post:
      operationId: placeBet
      summary: Stake chips on the next round, replacing any earlier bet
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, playerID, bet]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                playerID: { $ref: "#/components/schemas/playerID" }
                bet: { $ref: "#/components/schemas/bet" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /startGame:
    post:
      operationId: startGame
      summary: Mark a player as ready. The round starts once all are ready, or shortly after the first bet
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, playerID, tableName]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                playerID: { $ref: "#/components/schemas/playerID" }
                tableName: { $ref: "#/components/schemas/tableName" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /play:
    post:
      operationId: play
      summary: Make a move on the active hand
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, playerID, move]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                playerID: { $ref: "#/components/schemas/playerID" }
                move: { $ref: "#/components/schemas/move" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /dealPlayer:
    post:
      operationId: dealPlayer
      summary: Give the player another card
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, playerID]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                playerID: { $ref: "#/components/schemas/playerID" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /dealDealer:
    post:
      operationId: dealDealer
      summary: Make this client's player stand. After the last player, the dealer draws and settles the bets
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, tableName]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                tableName: { $ref: "#/components/schemas/tableName" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /adjustBalance:
    post:
      operationId: adjustBalance
      summary: Issue chips to a player, or take them out of the casino
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid, oid, playerID, adjust]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
                oid: { $ref: "#/components/schemas/oid" }
                playerID: { $ref: "#/components/schemas/playerID" }
                adjust: { $ref: "#/components/schemas/adjust" }
      responses:
        "200": { $ref: "#/components/responses/Done" }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /lastDealtCard:
    post:
      operationId: lastDealtCard
      summary: Read the last card of a player. It is empty if there is none
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [playerID]
              properties:
                playerID: { $ref: "#/components/schemas/playerID" }
      responses:
        "200": { description: The result., content: { application/json: { schema: { $ref: "#/components/schemas/Card" } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /lastDealtDealerCard:
    post:
      operationId: lastDealtDealerCard
      summary: Read the last card of the dealer. It is empty if there is none
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [tableName]
              properties:
                tableName: { $ref: "#/components/schemas/tableName" }
      responses:
        "200": { description: The result., content: { application/json: { schema: { $ref: "#/components/schemas/Card" } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /readBalance:
    post:
      operationId: readBalance
      summary: Read a player's balance, excluding open bets
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [playerID]
              properties:
                playerID: { $ref: "#/components/schemas/playerID" }
      responses:
        "200": { description: The result., content: { application/json: { schema: { type: integer } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /getPlayerName:
    post:
      operationId: getPlayerName
      summary: Read the name of a player
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [id]
              properties:
                id: { $ref: "#/components/schemas/id" }
      responses:
        "200": { description: The result., content: { application/json: { schema: { type: string } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /getTableName:
    post:
      operationId: getTableName
      summary: Read which table a client has created or joined last. It is empty if there is none
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [uid]
              properties:
                uid: { $ref: "#/components/schemas/uid" }
      responses:
        "200": { description: The result., content: { application/json: { schema: { type: string } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /table:
    post:
      operationId: table
      summary: Read the public state of a table
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [tableName]
              properties:
                tableName: { $ref: "#/components/schemas/tableName" }
      responses:
        "200": { description: The result., content: { application/json: { schema: { $ref: "#/components/schemas/Table" } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /chips:
    post:
      operationId: chips
      summary: Audit all chips in one transaction
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
      responses:
        "200": { description: The result., content: { application/json: { schema: { $ref: "#/components/schemas/Chips" } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
components:
  responses:
    Done: { description: The operation was applied., content: { application/json: { schema: { type: "null" } } } }
    Refused:
      description: The rules forbid the operation, so it was not applied.
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    Unavailable:
      description: Retry the operation with the same IDs, on any server.
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
  schemas:
    uid: { type: string, description: Client ID. }
    oid: { type: string, description: Operation ID. }
    id: { type: string, description: Player ID. }
    playerID: { type: string }
    name: { type: string }
    tableName: { type: string }
    balance: { type: integer, minimum: 0 }
    adjust: { type: integer }
    bet: { type: integer, minimum: 10, maximum: 500, multipleOf: 10 }
    move: { enum: [hit, stand, double, split] }
    Error: { type: object, required: [error], properties: { error: { type: string } } }
    Card: { type: string, examples: [A♠, 10♥] }
    Hand:
      type: object
      properties:
        cards: { type: [array, "null"], items: { $ref: "#/components/schemas/Card" } }
        total: { type: integer }
        bet: { type: integer }
        result: { enum: ["", blackjack, win, push, lose], description: Empty until the round has ended. }
        paid: { type: integer, description: "Payout, including the stake." }
    Table:
      type: object
      properties:
        name: { type: string }
        step: { type: integer, description: Incremented on every change. }
        round: { type: integer, description: Incremented on every deal. }
        seats:
          type: array
          items:
            type: object
            properties:
              player: { type: string }
              name: { type: string }
              bet: { type: integer, description: The bet for the next round. }
              ready: { type: boolean, description: The player does not want to wait for other bets. }
              hands: { type: array, items: { $ref: "#/components/schemas/Hand" }, description: Two after a split. }
              missed: { type: integer, description: Rounds without a bet. }
              left: { type: boolean, description: The player has left during the round. }
        dealer: { $ref: "#/components/schemas/Hand" }
        turn:
          description: The current turn, or null between rounds.
          type: [object, "null"]
          properties:
            player: { type: string }
            hand: { type: integer, description: The index of the hand. }
            moves: { type: array, items: { $ref: "#/components/schemas/move" } }
        until: { type: string, format: date-time, description: When the table advances on its own. }
        dealtBy: { type: string, description: The server that dealt the last card. }
        house: { type: integer, description: Net winnings of the house at this table. }
    Chips:
      type: object
      description: issued = players + bets + house
      properties:
        issued: { type: integer, description: Chips issued by savePlayer and adjustBalance. }
        players: { type: integer }
        bets: { type: integer }
        house: { type: integer, description: Net winnings of the house; negative for a loss. }
        missing: { type: integer, description: Always 0. }
