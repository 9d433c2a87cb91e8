"use strict";

// npm run lint uses this configuration from the repository's root, so that it covers all JavaScript. The files in
// eslint-exempt.txt predate the check. Never add a newer one to that list.

const { readFileSync } = require("node:fs");
const { configs } = require("@eslint/js");
const globals = require("globals");

const exempt = readFileSync(`${__dirname}/eslint-exempt.txt`, "utf8").trim().split("\n");

module.exports = [
  { ignores: [...exempt, "**/target/", "bin/"] },
  configs.recommended,
  { languageOptions: { globals: globals.node } },
  { files: ["clients/{node,server}/**/*.js"], languageOptions: { sourceType: "commonjs" } },
];
