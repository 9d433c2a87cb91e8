"use strict";

const { Readable } = require("node:stream");
const { WebSocketServer } = require("ws");

const upgrader = new WebSocketServer({ noServer: true });
const INHERITED = ["host", "authorization", "klatch-member"];

const renamed = (headers, rename) =>
  Object.fromEntries(Object.entries(headers ?? {}).map(([name, value]) => [rename(name), value]));
const canonical = (name) => name.replace(/\b[a-z]/g, (letter) => letter.toUpperCase());

/** Accepts an upgrade as a node would, and passes each request to a handler that was written for node:http. */
function acceptSocket(upgrade, handler, onCancel = () => {}) {
  const { socket } = upgrade;
  const inherited = Object.fromEntries(Object.entries(upgrade.headers).filter(([name]) => INHERITED.includes(name)));
  upgrader.handleUpgrade(upgrade, socket, Buffer.alloc(0), (ws) => {
    ws.on("error", () => {});
    ws.on("message", (message) => {
      const newline = message.indexOf("\n");
      const head = message.toString("utf8", 0, newline);
      const body = message.toString("utf8", newline + 1);
      const { id, cancel, method, path, headers } = JSON.parse(head);
      if (cancel) return onCancel(id);
      const req = Object.assign(Readable.from([body]), { id, method, url: path, socket });
      req.headers = { ...renamed(headers, (name) => name.toLowerCase()), ...inherited };
      handler(req, new MessageResponse(ws, socket, id));
    });
  });
}

/** The methods of http.ServerResponse that the tests use. Each write is a fragment of the message. */
class MessageResponse {
  constructor(ws, socket, id) {
    Object.assign(this, { ws, socket, id }).writeHead(200);
  }

  writeHead(status, headers) {
    this.unsent = `${JSON.stringify({ id: this.id, status, headers: renamed(headers, canonical) })}\n`;
    return this;
  }

  write(text, callback) {
    this.ws.send(this.unsent + text, { binary: true, fin: false }, callback);
    this.unsent = "";
  }

  end(text = "") {
    this.ws.send(this.unsent + text, { binary: true });
  }

  destroy() {
    this.ws.terminate();
  }
}

module.exports = { acceptSocket };
