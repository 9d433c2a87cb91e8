#!/usr/bin/env node
"use strict";

// Replaces this process with the klatch program, which is in the optional dependency for this platform.

/** @type {{ optionalDependencies: Record<string, string> }} */
const { optionalDependencies } = require(`${__dirname}/package.json`);

/**
 * Returns the path of the program, or exits.
 * @returns {string}
 */
function findProgram() {
  const name = `klatch-server-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/klatch`);
  } catch {
    const platforms = Object.keys(optionalDependencies).map((other) => other.replace("klatch-server-", ""));
    console.error(
      name in optionalDependencies
        ? `klatch: the package ${name} is missing: install the dependencies on this platform, without --omit=optional`
        : `klatch: there is no klatch for ${process.platform}-${process.arch}, only for ${platforms.join(", ")}. ` +
            "On Windows, use WSL.",
    );
    return process.exit(1);
  }
}

const program = findProgram();
if (!process.execve) {
  console.error(`klatch: this launcher needs Node.js 26 or later: upgrade, or run ${program} directly`);
  process.exit(1);
}
try {
  process.execve(program, [program, ...process.argv.slice(2)], process.env);
} catch (error) {
  const { code, message } = /** @type {NodeJS.ErrnoException} */ (error);
  console.error(
    code === "EACCES"
      ? `klatch: ${program} is not executable: run chmod +x on it, or install on a file system without noexec`
      : `klatch: cannot start the program: ${message}. Install the dependencies again.`,
  );
  process.exit(1);
}
