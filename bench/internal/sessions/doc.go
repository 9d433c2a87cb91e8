// Package sessions implements klatch bench sessions, which loads the test application through a balancer.
//
// Each parent thread creates a session (CREATE). Its children then use the session concurrently: they read it (REFRESH)
// or change one attribute (UPDATE). Finally the parent deletes it (DELETE). Like the tabs of a browser, the children
// share their cookies. Each updates its own attributes and reads its latest update back, unless there are more children
// than attributes. Any application that serves /app like those in test/applications will do.
//
// Errors are counted by kind:
//
//	STALE        the response has an older session version than the request
//	LOST         a read did not return the latest acknowledged update of the same child
//	STATUS nnn   the status is not 2xx; redirects are not followed, so that all load goes to -b
//	TRANSPORT    there was no response, or the connection broke; requests are never retried
//	BODY         the response is not the application's JSON
//	ATTRIBUTES   the number of attributes has changed since the session was created
//	COOKIE       a session was created without a cookie
//
// Latencies include only successful operations. Operations per second also include failed ones.
//
// # Lock wait
//
// With exclusive locking, children that share a session (-ct 2) wait for each other. The total wait depends mostly on
// how long the application holds the lock, so the report shows "WAIT beyond work" instead: the part of the wait during
// which no request was working on the session. That is the overhead of locking: messages between nodes, lease writes
// and store reads.
//
// Each response has three timestamps: when the request reached the node, when its session was loaded, and when its
// changes were saved. A request waits from the first to the second, and works from the second to the third. The
// timestamps exclude the network, the balancer and the load generator, but are subject to clock skew between nodes.
// Failed requests count as no work.
//
// # Situations
//
// With --situations, the benchmark starts several kinds of cluster, as klatch demo does, and prints a table.
//
// # Visitors
//
// A few busy sessions stay in every cache, which flatters a cluster. With --visitors, many sessions are active at once,
// each visitor keeps its cookie and thinks between requests, and the generator routes the requests itself, like a
// sticky or a random balancer. The measurement follows a warm-up of half its length.
//
// The -t threads take the visitors in turn. If they cannot keep up, visitors think longer, and the throughput is the
// capacity of the cluster.
//
// Store reads come from klatch_store_operations_total, which counts each key of a batched read. They include background
// revalidation, and exclude the health probes of an idle store.
//
// # JSON
//
// With -o json, the report is one object, in which empty fields may be omitted:
//
//	{
//	  "errors": 0, "errorKinds": {"STALE": 0, …}, "errorSamples": ["UPDATE STALE: …"],
//	  "operations": {"CREATE": {"count", "mean_ms", "dev_ms", "p50_ms", …, "max_ms", "overTime"}, "REFRESH": …},
//	  "waitsBeyondWork": {"count", "mean_ms", …},
//	  "seconds": 1.5, "operationsPerSecond": 2000, "interrupted": true
//	}
//
// With --situations, it is {"situations": [{"situation", "attributes", "bytes", …}], "missing": "…"}. Each element
// also has the fields above, and "missing" names what was not measured.
//
// With --visitors, "all" has the latencies of both operations together, and "storeReadsPerRequest" is by record kind.
package sessions
