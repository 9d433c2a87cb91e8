// Package rules decides what a request writes to its session:
//
//	(Rules, Fetched, Proposal) → (Plan, refusal)
//
// The rules do no I/O, never wait, and modify neither the records nor the request. The time and all random numbers are
// among their arguments. Package sessiondb reads the records, and commits the plan by compare-and-swap. If another
// writer was faster, it asks the rules again.
//
// # Where to read
//
//   - [Rules.Save], in save.go, decides a save, and explains why one after a login gets 409. validate.go has the rule
//     for requests that overlap, and loss.go says what the loser gets.
//   - [Rules.Transition], in login.go, decides a creation, a rotation or a login.
//   - [Common.Delete] and [Common.Reap], in end.go, end a session.
//   - [Revision] is a stored session, [User] a stored user, and [View] a session as one request sees it.
package rules
