// Package module defines the contract between package server and the optional parts of klatch, which are in the
// top-level directory module.
//
// A module implements [Module], and whichever of the other interfaces it needs. To add commands to the binary, it
// implements cli.Commander. A node calls Check, Init, Start, Serve, Drain and Shutdown in this order, at most once
// each.
package module

import (
	"context"
	"iter"
	"net/http"

	"klatch/internal/admin/page"
	"klatch/internal/api"
	"klatch/internal/config"
	"klatch/internal/telemetry/metrics"
)

// Module is the state of a module on one node.
type Module interface {
	// Name returns the name of the module's directory.
	Name() string
	// Settings returns the module's zero section of the configuration, or nil if it has no settings.
	Settings() config.Section
	// Start is called before the node joins the cluster. It registers the handlers for the peers' RPCs and messages.
	Start(*Host) error
}

// Factory creates a module for a node. Users know it as server.Module.
type Factory func() Module

// Name returns the name of the module's package.
func (f Factory) Name() string { return f().Name() }

// Checker is a [Module] whose settings name files, or depend on the store.
type Checker interface {
	// Check returns the problems that need no connection to find. It has no side effects. Nil errors are ignored.
	Check(*config.Config) []error
}

// Initializer is a [Module] that keeps records or per-tenant state.
type Initializer interface {
	// Init is called once the record engine runs, and before Host.Tenants is set. Only Init may call node.NewSlot.
	Init(*Host) error
}

// Server is a [Module] with work that needs the cluster.
type Server interface {
	// Serve starts the work and returns. The node has joined the cluster, but may not be ready yet.
	Serve() error
}

// Router is a [Module] that adds operations to the admin API.
type Router interface {
	// Routes must also work on a module that has not been started.
	Routes() api.Routes
}

// PageProvider is a [Module] that adds pages to the console.
type PageProvider interface {
	// Pages is called just before Serve.
	Pages() page.Set
}

// HTTPHandler is a [Module] that serves HTTP requests outside of the API.
type HTTPHandler interface {
	// Handler is called after Serve, for each HTTP listener. It returns next for those that the module leaves alone.
	// On the module's own listener, which has the module's name, next responds with 404, and the handler must call
	// fastpath.Leave before it waits for long. That listener stays ready during an outage of the store.
	Handler(listener string, next http.Handler) http.Handler
}

// MetricsWriter is a [Module] with metrics.
type MetricsWriter interface {
	// WriteMetrics is called for each scrape, possibly concurrently.
	WriteMetrics(metrics.Writer)
}

// Drainer is a [Module] with long requests that would delay the shutdown of the HTTP listeners.
type Drainer interface {
	// Drain ends those requests by the time ctx is done. It is also called if the node fails to start.
	Drain(ctx context.Context)
}

// Shutdowner is a [Module] that manages connections itself.
type Shutdowner interface {
	// Shutdown is called once the listeners are closed. It waits for requests in flight until ctx is done. It is also
	// called if the node fails to start.
	Shutdown(ctx context.Context)
}

// Set holds the modules of one node.
type Set []Module

// NewSet creates a module with each factory.
func NewSet(factories []Factory) (set Set) {
	for _, create := range factories {
		set = append(set, create())
	}
	return set
}

// Schema returns the settings of the modules.
func (s Set) Schema() (schema config.Schema) {
	for _, m := range s {
		schema = append(schema, m.Settings())
	}
	return schema
}

// Each yields the modules that implement the interface I, in order.
func Each[I any](s Set) iter.Seq[I] {
	return func(yield func(I) bool) {
		for _, m := range s {
			if found, ok := m.(I); ok && !yield(found) {
				return
			}
		}
	}
}
