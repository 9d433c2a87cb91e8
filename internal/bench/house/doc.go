// Package house is the load tool for the casino of the demo: klatch bench house. It measures a replicated service in 48
// combinations of clients, sizes of replies and pauses between requests.
//
// Each combination has two servers on one store. They are processes of their own. Half of the clients use one server, and half the other.
// A client calls getPlayerName and readBalance in turn, always for the same player.
//
// Seven values are taken for each request. The client notes when it sends the request, when it has the reply, and the method. The server
// notes when it gets the request, when it has the reply, the method and the client. Both use their own monotonic clock. So only the length
// of the two times is ever compared:
//
//	client      from the request to the reply, as the client sees it
//	server      from the request to the reply, as the server sees it; a part of the time of the client
//	middleware  the rest: the network, the HTTP library and the system on both sides
//	store       the part of the server's time in which it reads the store
//
// With [Options.Crash], one server is killed in the middle of each run. Its clients repeat their requests at the other server. One more
// player wins chips and places bets all the time, so that lost and repeated operations would change the number of chips.
package house
