"use strict";

const { AsyncResource } = require("node:async_hooks");
const { Attempt, TimeoutError } = require("./attempt.js");
const { Connections, SHORT_DIAL_MS, UpgradeError } = require("./connections.js");
const { inBackground } = require("./context.js");
const { Socket } = require("./socket.js");

const MAX_WAITERS = 64;
const REFUSAL_MS = 60_000; // how long an address that has refused a WebSocket is not asked for another
const MAX_FAILED_UPGRADES = 3; // this many failed upgrades in a row count as a refusal

// An upgrade that fails with one of these statuses does not show that the address refuses WebSockets, because any other
// request might have got the same status.
const GENERAL_ERRORS = [401, 403, 408, 421, 429, 500, 502, 503, 504];

/** Carries the attempts to one address: on one WebSocket, or else as HTTP requests. */
class Transport {
  #connections;
  #onRefusal;
  #socket;
  // The number of attempts that have not ended. A Set of them would keep finished requests in memory; see "Garbage
  // collection" in ../index.js.
  #inFlight = 0;
  #waiting = new Set(); // the attempts that wait for a session's lock or turn
  #background = new Set(); // the probes, and the requests for the list of members
  // The attempts that cannot be sent yet, because no connection is open or has room, as `{ attempt, send }`. The last
  // entry is sent first.
  #heldCalls = [];
  #heldBackground = [];
  #upgrades = 0; // how many WebSockets are being opened
  #nextUpgrade = 0; // the earliest time at which to open another WebSocket
  #failedUpgrades = 0;
  #fallback = false; // whether calls use HTTP instead of waiting for a socket
  #closed = false;

  /** Calls `onRefusal` with the cause whenever the address turns out to have no WebSockets. */
  constructor(target, endpoint, settings, onRefusal) {
    this.#connections = new Connections(target, endpoint, settings, () => this.#sendHeld());
    this.#onRefusal = onRefusal;
  }

  get hasSocket() {
    return Boolean(this.#socket?.open);
  }

  get silent() {
    return this.#socket?.silent;
  }

  /**
   * Whether one more attempt may wait for a session's lock at this address. Their number is limited, so that the
   * request that holds the lock still has room to save and release it.
   */
  get canWait() {
    return this.#waiting.size < MAX_WAITERS;
  }

  /** Returns the response, whatever its status. The options are those of an Attempt. */
  async send(request, options) {
    const attempt = new Attempt(request, options);
    this.#inFlight++;
    if (attempt.waiting) this.#waiting.add(attempt);
    if (attempt.background) this.#background.add(attempt);
    try {
      const channel = this.#channelFor(attempt);
      const mayGoFirst = attempt.background || this.#heldCalls.length === 0;
      if (mayGoFirst && channel?.hasRoom(attempt)) start(attempt, channel);
      else this.#hold(attempt);
      return await attempt.response;
    } finally {
      this.#inFlight--;
      this.#waiting.delete(attempt);
      this.#background.delete(attempt);
      if (this.#closed) this.close();
    }
  }

  /**
   * Begins to open a WebSocket, unless another upgrade has just begun, the address has recently refused one, or too
   * many connections are being opened. An existing WebSocket carries the calls until the new one is open.
   */
  upgrade() {
    if (this.#closed || performance.now() < this.#nextUpgrade || !this.#connections.canDial) return;
    const previous = this.#socket;
    this.#upgrades++;
    // Allow a second upgrade if this one has not ended after SHORT_DIAL_MS. A load balancer may have passed this one to
    // a hung node.
    this.#nextUpgrade = performance.now() + SHORT_DIAL_MS;
    const done = (error, ws, connection) => {
      this.#upgrades--;
      if (this.#upgrades === 0) this.#nextUpgrade = 0;
      const overtaken = this.#socket !== previous && this.hasSocket;
      if (this.#closed || overtaken) ws?.terminate();
      else if (ws) this.#adopt(ws, connection);
      else if (error instanceof UpgradeError) this.#fallBack(error);
      else this.#failHeld(error);
      this.#sendHeld();
    };
    try {
      inBackground(() => this.#connections.upgrade(done));
    } catch (error) {
      done(error); // node:http has found the address invalid
    }
  }

  /** Closes the idle HTTP connections, so that a load balancer picks a node again. */
  closeIdle() {
    this.#connections.closeIdle();
  }

  cancelWaiters(error) {
    for (const attempt of this.#waiting) attempt.cancel(error);
  }

  /** Closes the connections once the calls in flight have finished. Probes and discovery are canceled at once. */
  close() {
    if (!this.#closed) {
      this.#closed = true;
      this.#fallback = true;
      for (const attempt of this.#background) attempt.cancel(new Error("the client is closed"));
      this.#socket?.close();
      this.#sendHeld();
    }
    if (this.#inFlight === 0) this.#connections.destroy();
  }

  /**
   * Returns what carries an attempt: the WebSocket, the HTTP connections, or undefined if it must wait for a socket.
   */
  #channelFor({ anonymous, bypassSocket }) {
    if (this.hasSocket && !bypassSocket) return this.#socket;
    if (this.#fallback || anonymous || bypassSocket) return this.#connections;
  }

  /**
   * Queues an attempt until a connection has room for it. The call that began last goes first. If the oldest went
   * first, a node that is behind would spend its time on calls that are about to time out, while new calls would grow
   * old in the queue (Maurer, "Fail at Scale", 2015).
   *
   * Sending the call with the latest deadline first would be wrong, because waiting for a lock extends a call's
   * deadline. One visitor's thousand requests that wait for his own locks would then go before all other users' saves.
   */
  #hold(attempt) {
    const held = attempt.background ? this.#heldBackground : this.#heldCalls;
    // The attempt will be sent from another call's callback. Bind it to the current asynchronous context, so that
    // OpenTelemetry puts it into the right trace.
    const send = AsyncResource.bind((channel) => start(attempt, channel));
    const entry = { attempt, send };
    held.splice(held.findLastIndex((other) => other.attempt.callBegan < attempt.callBegan) + 1, 0, entry);
    attempt.expect("connection", () => held.splice(held.indexOf(entry), 1));
    this.#sendHeld();
  }

  #sendHeld() {
    for (const held of [this.#heldBackground, this.#heldCalls]) {
      while (held.length > 0) {
        const { attempt, send } = held.at(-1);
        const channel = this.#channelFor(attempt);
        if (!channel) this.upgrade();
        if (!channel?.hasRoom(attempt)) break;
        held.pop();
        send(channel);
      }
    }
  }

  /** Fails the attempts that wait for a socket, because the address cannot be reached. */
  #failHeld(error) {
    if (error instanceof TimeoutError) return; // the queued attempts time out by themselves
    for (const { attempt } of [...this.#heldBackground, ...this.#heldCalls]) {
      if (!this.#channelFor(attempt)) attempt.cancel(error);
    }
  }

  #adopt(ws, connection) {
    this.#socket?.close();
    this.#socket = new Socket(ws, connection, () => this.#sendHeld());
    this.#fallback = false;
    this.#failedUpgrades = 0;
    this.#nextUpgrade = 0;
    this.#connections.closeIdle();
  }

  /**
   * Handles a failed upgrade: calls go as HTTP requests until a WebSocket is open. Each call then gets its own HTTP
   * response, which may explain why the upgrade failed, as when the node rejects the token.
   */
  #fallBack({ message, response }) {
    const fromNode = response?.headers["content-type"] === "application/problem+json";
    if (!fromNode) this.#failedUpgrades++;
    const specific = response && !GENERAL_ERRORS.includes(response.statusCode);
    if (specific || this.#failedUpgrades >= MAX_FAILED_UPGRADES) {
      this.#nextUpgrade = performance.now() + REFUSAL_MS;
      this.#socket?.close();
      this.#onRefusal(message);
    }
    this.#fallback = !this.hasSocket;
  }
}

function start(attempt, channel) {
  try {
    channel.send(attempt);
  } catch (error) {
    attempt.fail(error); // node:http has found the request invalid
  }
}

module.exports = { Transport };
