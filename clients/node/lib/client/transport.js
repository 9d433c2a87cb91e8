"use strict";

const { AsyncResource } = require("node:async_hooks");
const { Attempt, TimeoutError } = require("./attempt.js");
const { Connections, SHORT_DIAL_MS, UpgradeError } = require("./connections.js");
const { inBackground } = require("./context.js");
const { Socket } = require("./socket.js");

const MAX_WAITERS = 64;
const REFUSAL_MS = 60_000; // until a refused upgrade is tried again
const MAX_FAILED_UPGRADES = 3; // this many failed upgrades in a row count as a refusal

// These statuses say nothing about WebSockets, because any other request might have got them too.
const GENERAL_ERRORS = [401, 403, 408, 421, 429, 500, 502, 503, 504];

/** Carries the attempts to one address: on one WebSocket, or else as HTTP requests. */
class Transport {
  #connections;
  #onRefusal;
  #socket;
  #inFlight = 0; // counts the attempts that have not ended; for why it is no Set, see ../index.js
  #waiting = new Set(); // the attempts that wait for a session's lock
  #background = new Set(); // the probes, and the requests for the list of members
  #heldCalls = []; // the queue of `{ attempt, send }` that wait for room; its last entry is sent first
  #heldBackground = [];
  #upgrades = 0; // how many WebSockets are being opened
  #nextUpgrade = 0; // the earliest time at which to open another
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

  /** Whether another attempt may wait for a lock. The limit leaves room for the calls of the lock's holder. */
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

  /** Begins to open a socket, unless it is too early for that. The present one serves until the new one is open. */
  upgrade() {
    if (this.#closed || performance.now() < this.#nextUpgrade || !this.#connections.canDial) return;
    const previous = this.#socket;
    this.#upgrades++;
    // If this upgrade takes longer than that, a load balancer may have passed it to a hung node, so allow a second one.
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
    if (this.#fallback || anonymous) return this.#connections;
  }

  /**
   * Queues an attempt until there is room for it. The newest call goes first. In order of arrival, a node that is
   * behind would spend its time on calls that are about to fail anyway, and new ones would grow old meanwhile (Maurer,
   * "Fail at Scale", 2015).
   *
   * The deadline would be the wrong order, because waiting for a lock extends it. One visitor's thousand requests that
   * wait for his own locks would then go before all other users' saves.
   */
  #hold(attempt) {
    const held = attempt.background ? this.#heldBackground : this.#heldCalls;
    // Another call's response will trigger the sending, so keep this caller's context for OpenTelemetry.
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
   * Handles a failed upgrade: calls go as HTTP requests until a socket is open. Each then gets its own response, which
   * may explain the failure, as when the node rejects the token.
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
