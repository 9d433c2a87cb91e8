package tenant

import (
	"slices"
	"strings"

	"klatch/internal/listener/authority"
)

// Hosts is a set of configured hosts, such as shop.example and *.example.com. Wildcards are keyed without the asterisk.
type Hosts map[string]bool

// ParseHosts parses each host with [ParseHost].
func ParseHosts(texts []string) (Hosts, error) {
	h := Hosts{}
	for _, text := range texts {
		host, err := ParseHost(text)
		if err != nil {
			return nil, err
		}
		h[strings.TrimPrefix(host, "*")] = true
	}
	return h, nil
}

// List returns the hosts as they are configured, sorted. The result is never nil.
func (h Hosts) List() []string {
	hosts := []string{}
	for host := range h {
		if strings.HasPrefix(host, ".") {
			host = "*" + host
		}
		hosts = append(hosts, host)
	}
	slices.Sort(hosts)
	return hosts
}

// Has reports whether a request's host, as returned by authority.Parse, matches the set. It does not allocate.
func (h Hosts) Has(host string) bool {
	name := authority.Name(host)
	dot := strings.IndexByte(name, '.')
	return h[name] || dot > 0 && h[name[dot:]]
}
