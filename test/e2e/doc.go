// Package e2e tests whole clusters with real processes: nodes, balancers and clients. Run the tests with make e2e,
// which first builds the binaries. "make tools" installs HAProxy and the other programs.
package e2e
