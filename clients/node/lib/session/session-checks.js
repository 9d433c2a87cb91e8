"use strict";

const { KlatchError } = require("../client/errors.js");

// No session names this listener, so a call claims nothing. It only reports which of the given sessions are gone.
const CLAIMS = "/v1/listeners/connect-klatch-sockets/claims";
const IDS_PER_CLAIM = 1_000; // a node accepts no more

const READS_PER_ROUND = 500;
const CONCURRENT_READS = 10;

/**
 * @typedef {{ call(method: string, path: string, options?: object): Promise<any> }} Caller
 * @typedef {{ stored?: { publicId: string }, user: string, end(): void }} Socket
 */

/**
 * Finds the sockets whose sessions have ended, in two ways.
 *
 * One call tells which of a thousand sessions are gone, as after a logout, a revocation or an expiry. An ID that was
 * replaced counts as gone after its grace period. By then the browser has the new cookie, and can reconnect with it.
 *
 * A logout such as `delete session.userId` keeps the session, and shows only in a read of that session. So each round
 * also reads a bounded number of sessions, in turn.
 */
class SessionChecks {
  #client;
  /** @type {string[]} */
  #unread = []; // the public IDs whose turn to be read is still to come

  /** @param {Caller} client */
  constructor(client) {
    this.#client = client;
  }

  /**
   * Makes one round of checks, and ends the sockets that fail one. An outage ends no socket.
   *
   * @param {Socket[]} sockets
   */
  async run(sockets) {
    /** @type {Map<string, Socket[]>} */
    const byId = new Map();
    for (const socket of sockets) {
      const id = socket.stored?.publicId ?? "";
      if (!byId.has(id)) byId.set(id, []);
      byId.get(id)?.push(socket);
    }
    // During a call, a socket may log in, and so move to another session.
    const socketsOf = (/** @type {string} */ id) => byId.get(id)?.filter(({ stored }) => stored?.publicId === id) ?? [];
    try {
      await this.#endGone([...byId.keys()], socketsOf);
      if (this.#unread.length === 0) this.#unread = [...byId.keys()];
      await this.#endLoggedOut(socketsOf);
    } catch (error) {
      // The client logs an outage, and the next round tries again.
      if (!(error instanceof KlatchError)) throw error;
    }
  }

  /**
   * @param {string[]} ids
   * @param {(id: string) => Socket[]} socketsOf
   */
  async #endGone(ids, socketsOf) {
    for (let start = 0; start < ids.length; start += IDS_PER_CLAIM) {
      const sessions = ids.slice(start, start + IDS_PER_CLAIM);
      const { body } = await this.#client.call("POST", CLAIMS, { body: { sessions }, write: false });
      for (const id of body.gone ?? []) {
        for (const socket of socketsOf(id)) socket.end();
      }
    }
  }

  /** @param {(id: string) => Socket[]} socketsOf */
  async #endLoggedOut(socketsOf) {
    let reads = 0;
    const work = async () => {
      while (reads < READS_PER_ROUND && this.#unread.length > 0) {
        const id = this.#unread.pop() ?? "";
        const sockets = socketsOf(id).filter(({ user }) => user);
        if (sockets.length === 0) continue;
        reads++;
        const user = await this.#userOf(id);
        if (user === undefined) continue;
        for (const socket of sockets) {
          if (socket.user !== user) socket.end();
        }
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_READS }, work));
  }

  /**
   * Returns a session's user, which is "" for a guest, or undefined if the session is gone or corrupt.
   *
   * @param {string} id
   * @returns {Promise<string | undefined>}
   */
  async #userOf(id) {
    try {
      const { body } = await this.#client.call("GET", `/v1/sessions/${id}?passive`, { affinity: id });
      return body.user ?? "";
    } catch (error) {
      if (error instanceof KlatchError && error.status === 409) return undefined;
      throw error;
    }
  }
}

module.exports = { SessionChecks };
