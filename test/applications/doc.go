// Package applications starts the same small web application in Go, Tomcat, GlassFish, Spring Boot, Express, Django,
// Flask and FastAPI. Its tests run one suite of scenarios against each; run them with make clients and make glassfish.
// TestAvailability lets all but GlassFish share a cluster and its faults; run it with make availability.
// TestShops runs the shops in examples on the same setup; run it with make shops.
// TestRecovery overloads a node through them; run it with make recovery.
// TestUpgrade replaces the nodes and the clients of an earlier commit, and rolls back. TestUpgradeCaches replaces the
// nodes under the clients' caches. Run both with make upgrade.
// TestTraces runs them with OpenTelemetry; run it with make traces.
//
// An application listens on ADDRESS, and calls itself NAME. It has these routes, of which /app is compatible with
// klatch bench sessions:
//
//	GET    /readyz, /style.css            use no session
//	POST   /app?attributes=N&size=BYTES   creates a session with the attributes a0, a1 and so on; "created" is N
//	GET    /app[?name=]                   changes nothing
//	PUT    /app[?name=&value=]            sets an attribute; a missing name or value is chosen at random
//	PUT    /app?name=&add=N               reads, increments and sets a number
//	DELETE /app                           destroys the session
//	PUT    /list?value=                   appends to the attribute "list", like the command edit
//	PUT    /object?name=&value=           sets a key of the attribute "object", likewise
//	PUT    /locked/…                      does the same as without the prefix, and is configured to lock the session
//	PUT    /block/…                       does the same in a locked block; only in Flask and FastAPI
//	POST   /login                         takes a form with a username from 1 to 999, and the password "secret"
//	POST   /login-in-place                does the same without regenerate; only in Express
//	POST   /logout                        logs out
//	POST   /renew[?flush=1]               logs in again as the user that it has read, with flush in a new session
//	any    /remote?id=ID&status=N         runs the test's commands on the session, also below /locked; see below
//	any    /remote/…                      does the same, and gives TestCasesWithTurns any number of routes
//
// Reading or changing a session that lacks "created" gives 404. Otherwise, the response is JSON:
//
//	node, user            NAME, and the user according to the framework
//	attributes            how many attributes have a name like a0
//	value, list, object   the named attribute as a string, and the attributes "list" and "object"
//	came, began, ended    when the handler started, had loaded the session, and ended, in Unix microseconds
//
// The response to a PUT lacks attributes, list and object. Reading them would make it conflict with other requests.
//
// More parameters control the timing. To wait at a gate, the application requests its ID from the URL in GATE.
//
//	sleep=MS, gate=ID   waits between loading and changing the session
//	stream=ID           waits after the first byte of the response
//	redirect=1          redirects to /app
//
// ADVICE has a setting that klatch session conflicts has printed. Its paths are then locked in place of /locked.
//
// # Spring Session
//
// The Spring Boot application also runs on Spring Session, and its handlers also run on WebFlux; see [SpringSession].
// TestSpringSession, part of make clients, compares klatch with Redis on each server. For that, the servlets have
// GET /cart and PUT /cart?value=, which use a bean in the session, and the routes in spring/Idioms.java. WebFlux serves
// /locked in a locked block.
//
// # OAuth tokens
//
// For TestRefresh, also part of make clients, all applications but Tomcat's are clients of the [Provider] in ISSUER:
//
//	PUT /tokens[?refresh=]   makes the session's access token expire now, and may replace its refresh token
//	any [/locked]/api        calls the provider's API, after a refresh if the access token has expired
//
// With block=1, the refresh is the recipe in the framework's guide. With stamp=1, a middleware first writes the time to
// an attribute that is not independent.
//
// # Remote handlers
//
// TestCases, TestCasesWithTurns, TestOverlaps and TestSameAsStock, also part of make clients, write their handlers once
// for all frameworks, and decide the order of their statements. TestCases runs the table in testdata/cases.txt, which
// describes its format.
//
// The handler of /remote loads its session, and posts to GATE/remote/ID whether there is one: true or false. The
// response is a command, whose result the handler posts in turn, until it gets an empty one. A result is JSON, or empty
// if there is no value, or "refused" after a conflict, the end of the session or too long a wait for its lock.
//
//	get NAME, pop NAME   returns an attribute, which pop also deletes
//	names, values        returns an array of all names, or an object of all attributes
//	set NAME JSON        assigns an attribute
//	alter NAME JSON      replaces the members of the object that get has returned, in place, and tells nobody
//	edit NAME JSON       does the same, and then what the framework requires to save it, such as setting modified
//	reassign NAME        assigns the value that get has returned
//	delete NAME, clear   deletes one attribute, or all
//	save                 saves before the handler ends; in Flask and FastAPI, with an empty locked block
//	lock, unlock         enters a locked block, or leaves it
//	user                 returns the user
//	rotate USER          gives the session a new ID, and keeps its attributes; only Go's middleware needs the user
//	login USER           does the same, and names the user
//	bind USER            names the user, and asks for no new ID; not in Go's middleware, or in plain Tomcat
//	logout               deletes only the attribute that names the user; Go's middleware has none
//	destroy              ends the session
//	throw                ends the block or the handler with the error of the previous command
//	elsewhere COMMAND    runs the command on another thread, or in Node.js outside the request's asynchronous context
//
// Only the Java applications have these:
//
//	timeout SECONDS      sets the idle timeout
//	describe             returns its ID, creation time, timeout and user, and whether it is new
//
// # Caches
//
// For TestCaches, CACHES has the names of caches, separated by commas. The application creates them with the default
// options, under the application name "test". Values are JSON objects, whose member "tags" has their tags. The test
// holds the database and writes every handler and load function, so the application only runs commands:
//
//	GET /cache/request?id=ID   reads the session from POST /app, if there is a cookie, and runs commands in a request
//	GET /cache/job?id=ID       runs them outside any request, as a background job would
//
// To run commands, the application posts {} to GATE/ID, and gets the first one:
//
//	{"id": "7", "op": "get", "cache": "products", "args": ["3"]}
//
// It posts the result to GATE/7, as {"values": …} or {"error": "message"}, and gets the next command. The ops are:
//
//	get, getMany                reads the keys in args; "values" is an object with a member for each key
//	invalidate, invalidateTag   invalidates the keys or the one tag in args
//	invalidateAll               invalidates the cache
//	return                      ends the handler, or makes the load function return the command's "values"
//	throw                       makes the load function fail with the message in args
//
// These ops are for caches that have them. Each has one key in args. The result has a member for that key only if the
// read has hit, or the write has reported success:
//
//	peek          reads without a load function
//	set, add      stores the key's member of the command's "values"
//	incr          adds 1, and returns {"integer": SUM}
//	touch         renews the TTL
//	delete        deletes the key
//
// An application with incr stores a value that has the member "integer" as that number.
//
// The load function of a read runs commands in the same way. It begins by posting {"load": [KEY, …]} to GATE/7.
//
// Django's backend needs a value's tags before the load, so its application derives them from the key. Its getMany is a
// get and then a set.
package applications
