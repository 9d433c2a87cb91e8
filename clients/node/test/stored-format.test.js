"use strict";

// A session as release 0.1.0 stores it. Later releases share sessions with it, so these constants must never change.

const assert = require("node:assert/strict");
const { after, before, test } = require("node:test");
const { send, set, startNode, startSite } = require("./site.js");

const VALUES = { text: "é", cart: { tea: [1, 2.5, null] } };
const ATTRIBUTES = {
  ...VALUES,
  cookie: { originalMaxAge: null, expires: null, httpOnly: true, path: "/" },
  passport: { user: 7 },
};
const IDS = {
  random: {
    cookie: "s%3AAbCdEfGhIjKlMnOpQrStUvWxYz012345.1hWurz4nl3pH38jdIgfNnMJbWHLyFsf5uDTmzadCKGY",
    secret: "AbCdEfGhIjKlMnOpQrStUvWxYz012345",
  },
  custom: {
    cookie: "s%3Acustom-1.DrYohGvzVwAKvTDnGj4TjCPzTdCdYIIM7O8oY6trOy4",
    weakSecret: "8Kf5qeW9zZ9A4zpH9D1JxE89URZ9LLt7Ki28psy9Tdc",
  },
};

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

for (const [kind, { cookie, ...credential }] of Object.entries(IDS)) {
  test(`a session of 0.1.0 with a ${kind} ID is read`, async (t) => {
    const request = { method: "POST", headers: { "Content-Type": "application/json" } };
    const session = { ...credential, user: "7", attributes: ATTRIBUTES };
    const created = await send(`${node.url}/v1/sessions`, request, JSON.stringify(session));
    assert.equal(created.status, 201, created.body);
    const site = await startSite(t, node, { application: "default" });
    assert.deepEqual(await site.browser([["connect.sid", cookie]]).values(), { ...VALUES, user: 7 });
  });
}

test("a session is written as in 0.1.0", async (t) => {
  const site = await startSite(t, node);
  await site.browser().visit(set({ ...VALUES, passport: { user: 7 } }));
  const { user, attributes } = JSON.parse(site.calls[0].body);
  assert.deepEqual([user, attributes], ["7", ATTRIBUTES]);
});
