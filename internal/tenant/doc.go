// Package tenant stores a cluster's tenants and routes requests to them by host.
//
// A tenant has a name, hosts, and settings that override the node's. Each node holds all tenants in a [Registry]. Every
// change is a compare-and-swap on a single record, the log, so concurrent changes cannot assign a host to two tenants.
// When the log grows, it is compacted into 64 shard records, which nodes read at startup.
//
//	site := tenants.Find(host) // host as returned by authority.Parse; nil if no tenant has it
//
// Find takes constant time, and neither allocates nor blocks.
//
// A node that changes a tenant notifies its peers, which reread the log. Nodes also reread it every minute, after a
// staleness barrier, and every second while out of sync. During a store outage, a node keeps serving the tenants it
// knows.
//
// A tenant's record keys are prefixed with its space, a name that is never reused. A single write therefore removes a
// tenant with all its records, and a new tenant with the same name starts empty.
package tenant
