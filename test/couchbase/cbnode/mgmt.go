package cbnode

import (
	"fmt"
	"net/http"
)

// mgmt returns the handler of the REST API. Its messages are the real server's, because gocb matches on them.
func (s *Server) mgmt() http.Handler {
	const bucket = "/pools/default/buckets/" + bucketName
	c := s.cluster
	mux := http.NewServeMux()
	handle := func(pattern string, handler func(*http.Request) (int, object)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if !s.waitThawed(r.Context()) {
				return
			}
			var code int
			var body object
			switch user, password, _ := r.BasicAuth(); {
			case password != c.passwordOf(user):
				code = http.StatusUnauthorized
			case c.privilegesOf(user)&Manage == 0:
				code = http.StatusForbidden
				body = object{"message": "Forbidden. User needs the following permissions"}
			case r.ParseForm() != nil:
				code = http.StatusBadRequest
			default:
				c.update(func() { code, body = handler(r) })
			}
			w.WriteHeader(code)
			_, _ = w.Write(mustJSON(body)) // an error means that the client has closed the connection
		})
	}
	handle("GET "+bucket, c.bucketSettings)
	handle("POST "+bucket+"/scopes", c.createScope)
	handle("POST "+bucket+"/scopes/{scope}/collections", c.createCollection)
	handle("GET /settings/autoFailover", func(*http.Request) (int, object) {
		return http.StatusOK, object{"enabled": !c.options.NoAutoFailover}
	})
	return mux
}

func (c *Cluster) bucketSettings(*http.Request) (int, object) {
	settings := object{
		"name": bucketName, "bucketType": "membase", "evictionPolicy": "fullEviction",
		"replicaNumber": c.options.Replicas, "maxTTL": c.maxTTL(),
	}
	switch {
	case c.options.Ephemeral:
		settings["bucketType"] = "ephemeral"
		settings["evictionPolicy"] = "noEviction"
	case c.options.ValueEviction:
		settings["evictionPolicy"] = "valueOnly"
	}
	return http.StatusOK, settings
}

func (c *Cluster) createScope(r *http.Request) (int, object) {
	name := r.FormValue("name")
	if c.manifest.has(name) {
		return http.StatusBadRequest, refusal("Scope with name %q already exists", name)
	}
	return c.create(name)
}

func (c *Cluster) createCollection(r *http.Request) (int, object) {
	scope, name := r.PathValue("scope"), r.FormValue("name")
	switch {
	case !c.manifest.has(scope):
		return http.StatusNotFound, refusal("Scope with name %q is not found", scope)
	case c.manifest.has(scope + "." + name):
		return http.StatusBadRequest, refusal("Collection with name %q in scope %q already exists", name, scope)
	}
	return c.create(scope + "." + name)
}

func (c *Cluster) create(path string) (int, object) {
	c.manifest.add(path)
	c.revision++
	return http.StatusOK, object{"uid": hexadecimal(c.manifest.uid())}
}

func refusal(format string, arguments ...any) object {
	return object{"errors": object{"_": fmt.Sprintf(format, arguments...)}}
}
