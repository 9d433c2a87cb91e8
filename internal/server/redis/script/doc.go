// Package script runs client-supplied Lua scripts under resource limits, so that no script can starve the node's other
// clients.
//
// Each script has an instruction budget, an allocation budget and a deadline. The interpreter, gopher-lua, has no such
// limits, so [Compile] rewrites every concatenation and table assignment into a call to a metered function
// (rewrite.go). The string and table libraries are metered too (strings.go). Lua patterns are translated to regular
// expressions, which match in linear time (pattern.go).
package script
