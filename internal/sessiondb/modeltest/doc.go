// Package modeltest checks the session middleware and the HTTP API against an executable model of the rules for login,
// logout and expiry in docs/topics/logins.md#requests-that-overlap-a-login-or-logout, and for conflicts in
// docs/topics/concurrent-requests.md.
//
// A seed yields a scenario: the interleaved steps of requests from two browsers and an attacker who copies their
// cookies. Each step is applied to two nodes in virtual time and to the model, and the results must agree. A failing
// scenario is shrunk and printed as a trace.
//
//	go test ./internal/sessiondb/modeltest -model.runs 10000
//	go test ./internal/sessiondb/modeltest -model.seed 42 -model.runs 1 -v
//
// Requests overlap, but steps do not, except that one at a time may wait for a lock. Races within a step, and store and
// network faults, are left to the tests of package sessiondb and to TestChaos.
package modeltest
