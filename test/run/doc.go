// Package run tests and measures deployments with klatch run. Each host is a network namespace, in which klatch run is
// the first process of a container, with Django under Gunicorn as its command. The tests need root: make test-run.
package run
