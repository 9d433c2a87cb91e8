// Package lifecycle is the fault driver for real processes: a seeded, model-based test in the style of Jepsen and
// etcd's robustness tests. Run it as root with make faults.
//
// Each seed builds a site: one kind of store, and machines that each have a network namespace and a loop-mounted disk.
// The driver starts clients, and performs a random sequence of routine operations (actions_test.go) and tolerable
// faults (faults_test.go). A profile selects the clients and the actions (profiles_test.go). All profiles check that
//
//   - no acknowledged write is lost or applied twice (counter, in clients_test.go);
//   - no node, ready or not, serves an overwritten or deleted record beyond the staleness bound (counter, churn);
//   - no ready node keeps failing writes that a peer completes, and /readyz never hangs (process.watch);
//   - no process exits unexpectedly, and every graceful shutdown exits with status 0 (site.start, site.stop);
//   - after each action the cluster heals, either by itself or with exactly the command it suggests (site.settle).
//
// The chaos profile also checks the history of concurrent clients (history_test.go), and the soak profile that resource
// use levels off (curve_test.go). Scripts run fixed sequences on the same sites (scripts_test.go), and so do the
// rolling upgrade between two builds (upgrade_test.go) and the replacement of a dead host (replace_test.go).
//
// The bootstrap profile has no clients. It also causes faults that no cluster tolerates, and checks that
// store.bootstrap never starts a second cluster (bootstrap_test.go).
//
// The power profile discards the unsynced writes of SQLite and the embedded store, under load and during a first start
// or a recovery. The nodes must restart unaided, with all acknowledged writes (power_test.go).
//
// The matrix profile breaks one peer or link under load, with a near or distant store. The healthy nodes must fail no
// request and keep their guarantees, and klatch status must name the cause (matrix_test.go).
//
// On Couchbase, the lifecycle profile also breaks the servers of a simulated cluster (couchbase_test.go). It checks
// that no write to several keys is torn (ledger_test.go), that nodes name each outage, and that no request fails after
// a failover with two replicas.
//
// The seed determines the store and the sequence of actions, but not the timing, so replay a failure several times.
package lifecycle
