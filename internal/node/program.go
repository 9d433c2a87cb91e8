package node

import (
	"net/http"

	"klatch/cluster"
	"klatch/internal/cache"
	"klatch/internal/document"
	"klatch/internal/events"
	"klatch/internal/web/inbound"
	"klatch/internal/web/problem"
	"klatch/proto"
	"klatch/store"
)

// The methods in this file are for Go programs that run a node in their own process. The program serves the handlers on its own
// listeners.

// API returns the handler of the API for applications, which klatch serve runs on the address of the setting http. Requests get
// 403 if allow is nil or returns false.
func (n *Node) API(allow func(*http.Request) bool) http.Handler {
	public := n.api.Public()
	return inbound.Check(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if allow == nil || !allow(r) {
			problem.Problem{
				Name: "not-allowed", Status: http.StatusForbidden, Title: "The program does not let you use this API",
				Detail: "The function that the program passes to node.API has refused the request.",
			}.Write(w)
			return
		}
		public.ServeHTTP(w, r)
	}))
}

// ProxyHandler returns the handler of the caching proxy, without health checks. If no origin is configured, requests get 502.
func (n *Node) ProxyHandler() http.Handler {
	if n.proxy == nil {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			problem.Problem{
				Name: "no-origin", Status: http.StatusBadGateway, Title: "There is no server behind the proxy",
				Detail: "Set Origin in the klatch.Config of the program.",
			}.Write(w)
		})
	}
	return inbound.Check(n.paced(inbound.DropKlatchHeaders(n.proxied())))
}

// Documents returns the documents of the default tenant.
func (n *Node) Documents() *document.Manager { return n.documents }

// Subscribe follows topics of the default tenant. events.ParseTopic explains their form.
func (n *Node) Subscribe(topics ...string) (*events.Subscriber, error) {
	parsed := make([]events.Topic, len(topics))
	for i, topic := range topics {
		var err error
		if parsed[i], err = events.ParseTopic(proto.DefaultTenant, topic); err != nil {
			return nil, err
		}
	}
	return n.events.Subscribe(parsed, "")
}

// BeginDrain makes the node not ready, and tells the other nodes. The node still answers requests until Run stops it.
func (n *Node) BeginDrain() {
	n.setState(proto.Draining)
	n.cluster.SetState(proto.Draining)
	if leaver, ok := n.store.(store.Leaver); ok {
		leaver.BeginLeave()
	}
}

// Caches returns the hub of the program's caches.
func (n *Node) Caches() *cache.Hub { return n.caches }

// Peers returns the nodes of the cluster.
func (n *Node) Peers() cluster.Peers { return n.news }
