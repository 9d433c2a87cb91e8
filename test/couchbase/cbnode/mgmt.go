package cbnode

import (
	"crypto/rand"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"net/http"
	"regexp"
)

// mgmt returns the handler of the REST API. Its messages are the real server's, because clients match on them.
func (s *Server) mgmt() http.Handler {
	const bucket = "/pools/default/buckets/" + bucketName
	c := s.cluster
	mux := http.NewServeMux()
	handle := func(pattern string, needs Privileges, handler func(*http.Request) (int, object)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if !s.waitThawed(r.Context()) {
				return
			}
			var code int
			var body object
			switch user := c.authenticate(w, r); {
			case user == "":
				code = http.StatusUnauthorized
			case c.privilegesOf(user)&needs == 0:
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
	handle("GET "+bucket, Read, c.bucketSettings)
	handle("POST "+bucket+"/scopes", Manage, c.createScope)
	handle("POST "+bucket+"/scopes/{scope}/collections", Manage, c.createCollection)
	handle("GET /settings/autoFailover", Manage, func(*http.Request) (int, object) {
		return http.StatusOK, object{"enabled": !c.options.NoAutoFailover}
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, _, basic := r.BasicAuth(); basic {
			c.notePassword()
		}
		mux.ServeHTTP(w, r)
	})
}

// scramHeader matches an Authorization header of SCRAM over HTTP (RFC 7804). The real server allows no more spaces.
var scramHeader = regexp.MustCompile(`^SCRAM-SHA-512 (?:sid=([^,]+),)?data=([^,]+)$`)

// authenticate returns the user of a request, or "". After the first step of SCRAM, it sets the challenge.
func (c *Cluster) authenticate(w http.ResponseWriter, r *http.Request) string {
	if user := certifiedUser(r.TLS); user != "" {
		return user
	}
	if user, password, _ := r.BasicAuth(); password == c.passwordOf(user) {
		return user
	}
	match := scramHeader.FindStringSubmatch(r.Header.Get("Authorization"))
	if match == nil {
		return ""
	}
	id := match[1]
	message, err := base64.StdEncoding.DecodeString(match[2])
	if err != nil {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if conversation := c.logins[id]; conversation != nil {
		delete(c.logins, id)
		if _, err := conversation.finish(message); err != nil {
			return ""
		}
		return conversation.user
	}
	if conversation, err := startScram(sha512.New, message, c.passwordOf); err == nil {
		id = rand.Text()
		c.logins[id] = conversation
		challenge := base64.StdEncoding.EncodeToString([]byte(conversation.serverFirst))
		w.Header().Set("WWW-Authenticate", "SCRAM-SHA-512 sid="+id+",data="+challenge)
	}
	return ""
}

func (c *Cluster) bucketSettings(*http.Request) (int, object) {
	settings := object{
		"name": bucketName, "bucketType": "membase", "evictionPolicy": "fullEviction",
		"replicaNumber": c.options.Replicas, "maxTTL": seconds(c.options.BucketMaxTTL),
	}
	switch {
	case c.options.Ephemeral:
		settings["bucketType"] = "ephemeral"
		settings["evictionPolicy"] = "noEviction"
	case c.options.ValueEviction:
		settings["evictionPolicy"] = "valueOnly"
	}
	if c.options.Fallback != "" {
		settings["durabilityImpossibleFallback"] = c.options.Fallback
	}
	return http.StatusOK, settings
}

// SetFallback changes Options.Fallback.
func (c *Cluster) SetFallback(value string) { c.update(func() { c.options.Fallback = value }) }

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
