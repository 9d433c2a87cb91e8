// Package applications starts the same small web application in Go, Tomcat, Spring Boot, Express and Django. Its
// tests run one suite of scenarios against each; run them with make clients. TestAvailability lets all of them
// share a cluster and its faults; run it with make availability. TestShops runs the shops in examples on the same
// setup; run it with make shops. TestRecovery overloads a node through them; run it with make recovery.
//
// An application listens on ADDRESS, and calls itself NAME. It has these routes, of which /app is compatible with
// klatch bench sessions:
//
//	GET    /readyz, /style.css            use no session
//	POST   /app?attributes=N&size=BYTES   creates a session with the attributes a0, a1 and so on
//	GET    /app[?name=]                   changes nothing
//	PUT    /app[?name=&value=]            sets an attribute; a missing name or value is chosen at random
//	PUT    /app?name=&add=N               reads, increments and sets a number
//	DELETE /app                           destroys the session
//	PUT    /list?value=                   appends to the attribute "list", in place
//	PUT    /object?name=&value=           sets a key of the attribute "object", in place
//	PUT    /locked/…                      does the same as without the prefix, and is configured to lock the session
//	POST   /login                         takes a form with a username from 1 to 999, and the password "secret"
//	POST   /logout                        logs out
//	POST   /renew[?flush=1]               logs in again as the user that it has read, with flush in a new session
//
// Reading or changing a session that lacks a0 gives 404. Otherwise, the response is JSON:
//
//	node, user            NAME, and the user according to the framework
//	attributes            how many attributes have a name like a0
//	value, list, object   the named attribute as a string, and the attributes "list" and "object"
//	came, began, ended    when the handler started, had loaded the session, and ended, in Unix microseconds
//
// More parameters control the timing. To wait at a gate, the application requests its ID from the URL in GATE.
//
//	sleep=MS, gate=ID   waits between loading and changing the session
//	stream=ID           waits after the first byte of the response
//	redirect=1          redirects to /app
package applications
