"use strict";

const assert = require("node:assert/strict");
const net = require("node:net");
const { test } = require("node:test");
const { Connection } = require("../lib/connection.js");

/** Sends a request, and delivers the pieces as its response. */
function exchange(t, pieces) {
  const socket = Object.assign(new net.Socket(), { write() {} });
  t.mock.method(net, "connect", () => socket, { times: 1 });
  const connection = new Connection(new URL("http://node.example"));
  const response = connection.exchange("", 60_000);
  for (const piece of pieces) socket.emit("data", Buffer.from(piece));
  return { connection, response, socket };
}

const OK = "HTTP/1.1 200 OK\r\n";

for (const [name, wire, want] of [
  ["a length", `${OK}X-Content-Length: 1\r\ncontent-length: 7\r\n\r\né\r\n\r\na`, "é\r\n\r\na"],
  ["chunks", `${OK}Transfer-Encoding: chunked\r\n\r\n2;x\r\né\r\nA\r\n0123456789\r\n0\r\n\r\n`, "é0123456789"],
  ["no content", "HTTP/1.1 204 No Content\r\n\r\n", ""],
]) {
  test(`a response with ${name} may be split anywhere, but not cut off`, async (t) => {
    const bytes = Buffer.from(wire);
    for (let i = 1; i < bytes.length; i++) {
      const whole = exchange(t, [bytes.subarray(0, i), bytes.subarray(i)]);
      assert.deepEqual([(await whole.response).text, whole.connection.closed], [want, false]);
      const cut = exchange(t, [bytes.subarray(0, i)]);
      cut.socket.emit("end");
      await assert.rejects(cut.response, /closed/);
    }
  });
}

test("a malformed response closes the connection", async (t) => {
  for (const wire of [
    "-ERR unknown command\r\n\r\n",
    "a".repeat(100_000),
    `${OK}\r\nno length`,
    `${OK}Content-Length: -1\r\n\r\n`,
    `${OK}Transfer-Encoding: chunked\r\n\r\n1\r\nab\r\n`,
  ]) {
    const { connection, response } = exchange(t, [wire]);
    await assert.rejects(response, /malformed/);
    assert.ok(connection.closed);
  }
});

test("a connection is not reused after surplus bytes or Connection: close", async (t) => {
  const head = `${OK}Content-Length: 0\r\n`;
  for (const pieces of [[`${head}\r\nHTTP`], [`${head}\r\n`, "HTTP"], [`${head}Connection: close\r\n\r\n`]]) {
    const { connection, response } = exchange(t, pieces);
    assert.deepEqual([(await response).status, connection.closed], [200, true]);
  }
});
