"use strict";

// Runs `tsc --checkJs --strict` on lib and klatch-server's launcher. The files in tsc-exempt.txt are not checked. Never
// add one to that list.
//
// tsc's own `exclude` cannot exempt them, because tsc also checks every file that a checked file requires.

const { globSync, readFileSync } = require("node:fs");
const path = require("node:path");
const ts = require("typescript/sync");

const root = path.dirname(__dirname);
const exempt = readFileSync(`${__dirname}/tsc-exempt.txt`, "utf8").trim().split("\n");
const patterns = ["lib/**/*.{js,cjs,mjs,ts}", "../server/npm/*.js"];
const files = globSync(patterns, { cwd: root, exclude: exempt }).map((file) => path.join(root, file));

using api = new ts.API({ cwd: root });
const program = api.createProgram(files, {
  allowJs: true,
  checkJs: true,
  strict: true,
  noEmit: true,
  module: ts.ModuleKind.NodeNext,
  lib: ["lib.esnext.d.ts"],
  types: ["node"],
});
const errors = [
  ...program.getProgramDiagnostics(),
  ...program.getGlobalDiagnostics(),
  ...files.flatMap((file) => [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]),
];
process.stdout.write(ts.formatDiagnostics(errors, program));
process.exitCode = errors.length > 0 ? 1 : 0;
