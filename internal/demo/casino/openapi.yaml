openapi: 3.1.0
info:
  title: The House
  version: "1"
  license: { name: Apache 2.0, identifier: Apache-2.0 }
  description: |
    A blackjack casino on several servers. Every server answers every request.

    Each operation has a `uid`, which names the client, and an `oid`, which is new for each operation of this client. If you get no answer, or
    503, send the same operation again, to any server. The casino applies it only once.
servers:
  - { url: "http://127.0.0.1:8080" }
security: []
paths:
  /savePlayer:
    post:
      operationId: savePlayer
      summary: Save a player. The casino issues the chips of the balance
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
      summary: Open a table. A table with this name stays as it is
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
      summary: Give a player a seat. A player who sits at another table leaves it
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
      summary: Free the seat of a player. The bet of a running round stays on the table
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
      summary: Move chips from the player to the table, for the next round. A second bet replaces the first one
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
      summary: Do not wait for other bets. The round begins when all players at the table have said so, or some seconds after the first bet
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
      summary: Make a move with the hand whose turn it is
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
      summary: The player of this client takes no more cards. After the last player, the dealer takes cards and pays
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
        "200": { description: The answer., content: { application/json: { schema: { $ref: "#/components/schemas/Card" } } } }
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
        "200": { description: The answer., content: { application/json: { schema: { $ref: "#/components/schemas/Card" } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /readBalance:
    post:
      operationId: readBalance
      summary: Read the chips of a player, without the bets on tables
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
        "200": { description: The answer., content: { application/json: { schema: { type: integer } } } }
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
        "200": { description: The answer., content: { application/json: { schema: { type: string } } } }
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
        "200": { description: The answer., content: { application/json: { schema: { type: string } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /table:
    post:
      operationId: table
      summary: Read what everyone may see of a table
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
        "200": { description: The answer., content: { application/json: { schema: { $ref: "#/components/schemas/Table" } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
  /chips:
    post:
      operationId: chips
      summary: Count all chips in one step
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
      responses:
        "200": { description: The answer., content: { application/json: { schema: { $ref: "#/components/schemas/Chips" } } } }
        "409": { $ref: "#/components/responses/Refused" }
        "503": { $ref: "#/components/responses/Unavailable" }
components:
  responses:
    Done: { description: The operation is applied., content: { application/json: { schema: { type: "null" } } } }
    Refused:
      description: The rules do not allow this. Nothing was changed.
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    Unavailable:
      description: Send the same operation again, here or to another server.
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
  schemas:
    uid: { type: string, description: Names the client. }
    oid: { type: string, description: Names the operation. }
    id: { type: string, description: The id of a player. }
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
        paid: { type: integer, description: "What the player got back, with the bet." }
    Table:
      type: object
      properties:
        name: { type: string }
        step: { type: integer, description: Grows with each change. }
        round: { type: integer, description: Grows with each deal. }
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
          description: Who plays now. It is null between rounds.
          type: [object, "null"]
          properties:
            player: { type: string }
            hand: { type: integer, description: The index of the hand. }
            moves: { type: array, items: { $ref: "#/components/schemas/move" } }
        until: { type: string, format: date-time, description: When the table goes on without its players. }
        dealtBy: { type: string, description: The server that dealt the last card. }
        house: { type: integer, description: What the house has won at this table. }
    Chips:
      type: object
      description: issued = players + bets + house
      properties:
        issued: { type: integer, description: What savePlayer and adjustBalance have put into the casino. }
        players: { type: integer }
        bets: { type: integer }
        house: { type: integer, description: What the house has won. It is negative if it has lost. }
        missing: { type: integer, description: Always 0. }
