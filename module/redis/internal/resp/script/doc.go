// Package script runs client-supplied Lua scripts in a sandbox that limits their time and memory. The interpreter,
// gopher-lua, has no limits of its own.
//
// # Time
//
// A script stops at its timeout, or when its context ends. The interpreter checks before every instruction, and so does
// every loop in a library function that can take more than linear time.
//
// # Memory
//
// A script is charged for the memory that it can reach, whichever function allocated it; garbage is free. Measuring
// (heap.go) costs as much as a garbage collection, so it is repeated only when the script may have grown by half
// (budget.go). That would be too late for an operation whose result can be much larger than its operands, so these call
// [Reserve] first. [Compile] turns the two such operators, concatenation and table assignment, into function calls
// (rewrite.go).
//
// # Compatibility
//
// Scripts must give the results of Redis's Lua 5.1. Where gopher-lua's libraries differ, their functions are replaced.
// Where its compiler does, the syntax tree is rewritten to a form that it compiles correctly (workaround.go).
// TestScriptsMatchRedis, in test/e2e/redis, compares generated programs on both.
//
// # Isolation
//
// Interpreters are reused, and their libraries are read-only. Isolation does not depend on that check: an interpreter
// is reused only if everything that a script can reach still equals a snapshot taken at its creation (snapshot.go).
package script
