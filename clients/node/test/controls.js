"use strict";

const { after, before, test } = require("node:test");
const { RedisStore } = require("./connect-redis.mjs");
const { startNode, startRedis, startSite } = require("./site.js");

/**
 * Starts a node and Redis for the tests of a file. Returns them, and `testOn`, which runs a test on some of
 * "middleware", "plain" and "connect-redis". That test gets a function that starts a site, and the name.
 */
function withControl(...flags) {
  const servers = {};
  before(async () => {
    [servers.node, servers.redis] = await Promise.all([startNode(...flags), startRedis()]);
  });
  after(() => {
    servers.node.stop();
    servers.redis.stop();
  });

  function testOn(kinds, name, run) {
    for (const kind of kinds) {
      test(`${name} (${kind})`, (t) => {
        function start(settings) {
          const store = kind === "connect-redis" ? new RedisStore({ client: servers.redis.client }) : undefined;
          return startSite(t, servers.node, { ...settings, store, plain: kind !== "middleware" });
        }
        return run(start, kind, t);
      });
    }
  }
  return { servers, testOn };
}

module.exports = { ALL: ["middleware", "plain", "connect-redis"], KLATCH: ["middleware", "plain"], withControl };
