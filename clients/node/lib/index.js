"use strict";

// The package has three parts:
//
// - client/ is the connection to the cluster, as specified in docs/contributing/clients.md. It finds the nodes, and
//   sends and retries calls. It imports nothing from the other parts or from Express. Start with client/client.js.
// - session/ is the store for express-session, which makes its calls through that client. Start with session/store.js.
//   It passes each operation to the Visit of the calling request, which picks the call that StoredSession then makes.
//   With store.middleware, an Exchange ties the Visit to the HTTP response.
// - cache/ is the entry point connect-klatch/cache, which needs no sessions. Start with cache/index.js.
//
// Garbage collection
//
// V8 frees young objects almost for free, but not those that an old object refers to, even a dead one. A single such
// reference to a request promotes all that belongs to it, up to 13 KB, which then waits for a full collection. Each
// of the following is enough for that, so code that runs for every request avoids all five.
// test/promotion.test.js fails if one of them returns, though it sees the third only in holdResponse.
//
// 1. A WeakMap whose value leads back to its key. The young generation's collector takes all values for live.
//    Keep the value on the key, with a HiddenProperty.
// 2. A long-lived Map or Set of things in flight. It often moves to a new table, and the old one stays full.
//    Count the things, or store an entry that you empty when you delete it.
// 3. A function literal that is assigned to a property, as in `res.end = () => {}`. V8 takes it for a long-lived
//    method, and allocates it among the old objects. Declare the function first, and then assign it.
// 4. An object literal that lives as long as the request. Passport retains all requests until V8 has optimized it, and
//    V8 concludes for good that the objects of such a literal belong among the old ones. Use a class, or fields.
// 5. A listener that stays on `req` or `res`. Node.js keeps the listeners in an object literal, to which rule 4
//    applies. Remove the listener when the response ends.

const { KlatchError } = require("./client/errors.js");
const { MemoryStore } = require("./session/memory-store.js");
const { KlatchStore } = require("./session/store.js");

module.exports = { KlatchError, KlatchStore, MemoryStore };
