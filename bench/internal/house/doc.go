// Package house implements klatch bench house. It measures a replicated service, the casino of klatch demo, with 48
// combinations of concurrency, reply size and think time.
//
// Each combination runs on two server processes that share a store, with half of the clients on each. A client
// alternates between getPlayerName and readBalance, always for the same player.
//
// Seven values are recorded per request. The client records the send time, the receive time and the method. The server
// records the arrival time, the completion time, the method and the client. Each uses its own monotonic clock, so only
// durations are compared:
//
//	client      from request to reply, as seen by the client
//	server      from request to reply, as seen by the server; part of the client's time
//	middleware  the remainder: network, HTTP library and operating system on both sides
//	store       the part of the server's time that is spent reading the store
//
// With [Options.Crash], one server is killed halfway through each run, and its clients fail over to the other. An extra
// player keeps winning chips and placing bets, so that a lost or duplicated operation would change the chip count.
package house
