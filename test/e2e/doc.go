// Package e2e tests whole clusters of real processes: nodes, load balancers and clients. Run it with "make e2e", which
// builds the binaries first. "make tools" installs HAProxy and the other dependencies.
//
// Tests that take minutes, need an idle machine or need rare programs have the build tag manual. They run only when
// selected, as in "make e2e RUN=TestChurn" or by a suite of .ci/full. The gate runs only smoke_test.go.
package e2e
