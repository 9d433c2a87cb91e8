// Package testcluster runs real processes for tests: clusters of klatch serve, and the servers around them. It needs
// a Unix system.
//
//	cluster := testcluster.New(t, 3)
//	cluster.Start("--store", testcluster.SQLite(t))
//	cluster.WaitHealthy()
//	cluster[0].Kill()
//	cluster[0].Restart()
//
// No process outlives its test, and a failed test shows the end of each log. Functions that return no error fail the
// test instead, so call them from the test's goroutine.
package testcluster
