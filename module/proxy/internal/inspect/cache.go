// Package inspect defines the RPCs that report on the HTTP cache of a node.
package inspect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"klatch/cluster"
	"klatch/internal/admin/agent"
	"klatch/internal/authority"
	"klatch/module/proxy/internal/rules"
)

// CacheRequest is a visitor's request whose handling by the HTTP cache is to be explained.
type CacheRequest struct {
	URL     string   `json:"url"`
	Method  string   `json:"method"`  // default: GET
	Headers []string `json:"headers"` // each as "Name: value"
	// Fetch first sends the request through the proxy, which may contact the origin and cache the response.
	Fetch bool `json:"fetch"`
}

// maxRequestBytes limits the URL and the headers of a CacheRequest together.
const maxRequestBytes = 32 << 10

// ParseURL parses the absolute URL of a page, and normalizes its host as the proxy does.
func ParseURL(text string) (*url.URL, error) {
	if strings.HasPrefix(text, "/") {
		return nil, errors.New("give a URL such as http://shop.example/tea, not only a path: " +
			"the host selects the tenant, and the scheme and host are part of the cache key")
	}
	withoutFragment, _, _ := strings.Cut(text, "#")
	target, err := url.ParseRequestURI(withoutFragment)
	if err == nil {
		target.Host, err = authority.Parse(target.Host)
	}
	if err != nil || target.Host == "" || target.User != nil || target.Scheme != "http" && target.Scheme != "https" {
		return nil, errors.New("give a URL such as http://shop.example/tea, with http:// or https:// and no user name")
	}
	return target, nil
}

// HTTP validates q and returns the request as a listener would receive it. The client has no address, so that it is
// never a trusted proxy. Errors do not repeat the headers, which may be secret.
func (q CacheRequest) HTTP(ctx context.Context) (*http.Request, error) {
	target, err := ParseURL(q.URL)
	method := strings.ToUpper(cmp.Or(q.Method, http.MethodGet))
	switch {
	case err != nil:
		return nil, err
	case len(q.URL)+len(method)+len(strings.Join(q.Headers, "\n")) > maxRequestBytes:
		return nil, fmt.Errorf("use at most %d KiB for the URL and the headers", maxRequestBytes>>10)
	case !httpguts.ValidHeaderFieldName(method):
		return nil, errors.New("give a method such as GET")
	case q.Fetch && method != http.MethodGet && method != http.MethodHead:
		return nil, errors.New("only a GET or HEAD request can be fetched")
	}
	r := &http.Request{
		Method: method, Host: target.Host, URL: target, RequestURI: target.RequestURI(), Header: http.Header{},
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Body: http.NoBody,
	}
	if target.Scheme == "https" {
		r.TLS = &tls.ConnectionState{}
	}
	target.Scheme = ""
	target.Host = ""
	target.Path = cmp.Or(target.Path, "/")
	for i, line := range q.Headers {
		name, value, ok := strings.Cut(line, ":")
		if !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, fmt.Errorf("header %d: use the form Name: value", i+1)
		}
		if strings.EqualFold(name, "Host") {
			return nil, errors.New("give the host in the URL, not in a header")
		}
		r.Header.Add(name, strings.TrimSpace(value))
	}
	return r.WithContext(ctx), nil
}

// ExplainMethod reports how a node would handle a request.
var ExplainMethod = cluster.Method[CacheQuery, CacheReport]{Name: "proxy.explain"}

// CacheQuery is the argument of ExplainMethod.
type CacheQuery struct {
	Tenant  string       `json:"tenant"`
	Request CacheRequest `json:"request"`
}

// Outcome is what a node's proxy would do with a request.
type Outcome string

// The outcomes. A node without a proxy reports none.
const (
	Hit        Outcome = "hit"        // serves a cached response
	Revalidate Outcome = "revalidate" // has a response, but must check it with the origin first
	Miss       Outcome = "miss"       // fetches a response, and caches it if it may
	Bypass     Outcome = "bypass"     // forwards the request without using the cache
	Local      Outcome = "local"      // responds by itself, usually with an error
)

// CacheReport tells how one node would handle a [CacheRequest].
type CacheReport struct {
	Node    string  `json:"node"`
	Outcome Outcome `json:"outcome"`
	Reason  string  `json:"reason"`        // for the outcome
	Key     string  `json:"key,omitempty"` // empty if the cache is not used
	Origin  string  `json:"origin,omitempty"`

	Rules   Rules             `json:"rules"`
	Matched rules.Explanation `json:"matched"`

	Entries   []CacheEntry `json:"entries,omitempty"` // all variants under the key
	NotStored []NotStored  `json:"notStored,omitempty"`
}

// CacheEntry describes a cached response for operators.
type CacheEntry struct {
	Variant  string `json:"variant"`  // describes the matching requests; empty without Vary
	Selected bool   `json:"selected"` // it matches the request
	Memory   bool   `json:"memory"`
	Disk     bool   `json:"disk"`
	Status   int    `json:"status"`
	Bytes    uint64 `json:"bytes"` // body size
	Age      int64  `json:"age"`   // in seconds
	TTL      int64  `json:"ttl"`   // remaining freshness in seconds; 0 if stale
}

// Tier names where the response is kept.
func (e CacheEntry) Tier() string {
	switch {
	case e.Memory && e.Disk:
		return "memory and disk"
	case e.Disk:
		return "disk"
	}
	return "memory"
}

// Times returns the age and the remaining freshness as text.
func (e CacheEntry) Times() string {
	age, ttl := time.Duration(e.Age)*time.Second, time.Duration(e.TTL)*time.Second
	if ttl == 0 {
		return fmt.Sprintf("%s old, stale", age)
	}
	return fmt.Sprintf("%s old, fresh for %s", age, ttl)
}

// NotStored tells why the origin's latest response for a key and a class of requests was not cached.
type NotStored struct {
	Requests     string    `json:"requests"` // describes the class, such as "without credentials"
	Selected     bool      `json:"selected"` // the request belongs to the class
	At           time.Time `json:"at"`
	Status       int       `json:"status,omitempty"` // 0 if there was no response
	Code         string    `json:"code"`             // as in the detail of Cache-Status
	Reason       string    `json:"reason"`
	CacheControl string    `json:"cacheControl,omitempty"`
	SetCookie    string    `json:"setCookie,omitempty"` // only the cookies' names
}

// Response summarizes the response's status and the fields that matter.
func (n NotStored) Response() string {
	if n.Status == 0 {
		return "no response"
	}
	text := fmt.Sprint("status ", n.Status)
	if n.CacheControl != "" {
		text += "; Cache-Control: " + n.CacheControl
	}
	if n.SetCookie != "" {
		text += "; Set-Cookie: " + n.SetCookie
	}
	return text
}

// Explanation tells how the cluster would handle a [CacheRequest].
type Explanation struct {
	Tenant      string        `json:"tenant"`
	Summary     string        `json:"summary"`
	Nodes       []CacheReport `json:"nodes"`                 // those with a proxy; never empty
	Unconfirmed []string      `json:"unconfirmed,omitempty"` // nodes that did not reply
	Fetched     *Fetched      `json:"fetched,omitempty"`
}

// Fetched is the head of the response to a request with Fetch. Cookie values are hidden.
type Fetched struct {
	Status int         `json:"status"`
	Header http.Header `json:"header"`
}

// ErrNoProxy is returned if no node can explain or fetch a request.
var ErrNoProxy = errors.New("no HTTP cache is running; see the settings proxy and origin")

// Combine builds an explanation from the nodes' reports.
func Combine(tenant string, reports agent.Survey[CacheReport]) (Explanation, error) {
	x := Explanation{Tenant: tenant, Unconfirmed: reports.Missing}
	for _, reply := range reports.Replies {
		reply.Value.Node = reply.Member
		if reply.Value.Outcome != "" {
			x.Nodes = append(x.Nodes, reply.Value)
		}
	}
	switch {
	case x.Nodes == nil && x.Unconfirmed != nil:
		return x, fmt.Errorf("no reply from %s", strings.Join(x.Unconfirmed, ", "))
	case x.Nodes == nil:
		return x, ErrNoProxy
	}
	x.Summary = x.summarize()
	return x, nil
}

func (x Explanation) summarize() string {
	hits, closest := 0, x.Nodes[0] // closest is the node that comes closest to a hit
	var latest NotStored
	for _, node := range x.Nodes {
		switch {
		case node.Outcome == Hit:
			hits++
		case node.Outcome == Revalidate, node.Entries != nil && closest.Entries == nil:
			closest = node
		}
		for _, n := range node.NotStored {
			if n.Selected && n.At.After(latest.At) {
				latest = n
			}
		}
	}
	switch {
	case hits > 0:
		return fmt.Sprintf("cached on %d of %d nodes", hits, len(x.Nodes))
	case closest.Outcome == Revalidate:
		return "cached, but " + closest.Reason
	}
	reason := cmp.Or(latest.Reason, closest.Reason)
	if closest.Entries != nil {
		return "cached only for other requests: " + reason
	}
	return "not cached: " + reason
}

// Routes returns one report for each distinct combination of rules, key and origin, in which Node lists all nodes that
// share it. There is more than one only if the nodes' settings differ.
func (x Explanation) Routes() (distinct []CacheReport) {
	for _, node := range x.Nodes {
		i := slices.IndexFunc(distinct, func(other CacheReport) bool {
			return other.Rules == node.Rules && other.Key == node.Key && other.Origin == node.Origin
		})
		if i < 0 {
			distinct = append(distinct, node)
		} else {
			distinct[i].Node += ", " + node.Node
		}
	}
	return distinct
}
