// Package lifecycle is a seeded, model-based test of years of operation, on real processes, in the manner of etcd's
// robustness tests and Jepsen. Run it with make lifecycle, as root.
//
// Each seed builds a site: machines with a network namespace and a loop-mounted disk each, and one kind of store. It
// ages the store, starts clients, and lets a random operator take one action after the other: a routine operation
// (actions_test.go) or a fault that the store tolerates (faults_test.go). Meanwhile it checks that
//
//   - no acknowledged write is lost or applied twice (counter, in clients_test.go);
//   - no node, ready or not, serves an overwritten or deleted record beyond the staleness bound (counter, churn);
//   - no ready node keeps failing writes that a peer completes, and /readyz never hangs (process.watch);
//   - no process exits unless told to, and each graceful stop exits with status 0 (site.start, site.stop);
//   - after each action the cluster heals by itself, or by exactly the command that it names (site.settle).
//
// The seed determines the store and the sequence of actions, but not the timing, so replay a failure several times.
package lifecycle
