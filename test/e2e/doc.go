// Package e2e tests whole clusters of real processes: nodes, load balancers and clients. Run it with "make e2e", which
// builds the binaries first. "make tools" installs HAProxy and the other dependencies.
package e2e
