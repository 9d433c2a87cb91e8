"use strict";

// Runs `tsc --checkJs --strict` on lib. The files in tsc-exempt.txt are not checked. Never add one to that list.
//
// tsc's own `exclude` cannot exempt them, because tsc also checks every file that a checked file requires.

const { readFileSync } = require("node:fs");
const path = require("node:path");
const ts = require("typescript");

const root = path.dirname(__dirname);
const exempt = readFileSync(`${__dirname}/tsc-exempt.txt`, "utf8").trim().split("\n");
const files = ts.sys
  .readDirectory(`${root}/lib`, [".js", ".cjs", ".mjs", ".ts"])
  .filter((file) => !exempt.includes(path.relative(root, file)));

const program = ts.createProgram(files, {
  allowJs: true,
  checkJs: true,
  strict: true,
  noEmit: true,
  module: ts.ModuleKind.NodeNext,
  lib: ["lib.esnext.d.ts"],
  types: ["node"],
});
const errors = files.flatMap((file) => ts.getPreEmitDiagnostics(program, program.getSourceFile(file)));
process.stdout.write(ts.formatDiagnostics(errors, ts.createCompilerHost({})));
process.exitCode = errors.length > 0 ? 1 : 0;
