"use strict";

// The package has two layers:
//
// - client/ is the connection to the cluster, as specified in docs/reference/clients.md. It finds the nodes, and sends
//   and retries calls. It imports nothing from session/ or from Express. Start with client/client.js.
// - session/ is the store for express-session, which makes its calls through that client. Start with session/store.js.

const { KlatchError } = require("./client/errors.js");
const { MemoryStore } = require("./session/memory-store.js");
const { KlatchStore } = require("./session/store.js");

module.exports = { KlatchError, KlatchStore, MemoryStore };
