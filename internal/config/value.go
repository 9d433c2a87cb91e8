package config

import (
	"cmp"
	"net/netip"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"

	"klatch/internal/sessionhttp"
	"klatch/internal/setting"
)

// advertised accepts an address that peers can dial. An empty value selects the gossip address.
func advertised(field *string) setting.Value {
	const accepts = "the IP address at which the other nodes reach this one, such as 10.0.0.2 or [fd00::2]:7946"
	return setting.ValidText(field, accepts, func(text string) bool {
		ip, err := netip.ParseAddr(text)
		if address, noPort := netip.ParseAddrPort(text); noPort == nil {
			ip = address.Addr()
			err = nil
		}
		return text == "" || err == nil && !ip.IsUnspecified() && !ip.IsMulticast()
	})
}

func isText(text string) bool { return text != "" }

// patterns accepts request patterns.
func patterns(field *sessionhttp.Patterns) setting.Value {
	return setting.List(field, "patterns of requests such as /cart/ or POST /order/{id}",
		func(texts []string) (sessionhttp.Patterns, error) {
			return sessionhttp.ParsePatterns(texts...)
		})
}

// requestRate accepts a number of requests per second.
func requestRate(field *float64) setting.Value {
	const most = 1e9 // far more than a node can serve
	const accepts = "a number of requests per second, or 0 for no limit"
	return setting.ValueOf(field, accepts, func(text string) (float64, error) {
		return strconv.ParseFloat(text, 64)
	}, func(n float64) bool { return n >= 0 && n <= most })
}

var nodeNamePattern = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)

// nodeName accepts a node name. An empty value selects the host name.
func nodeName(field *string) setting.Value {
	return setting.ValueOf(field, "1 to 32 of a-z, 0-9 and -, such as n1", func(text string) (string, error) {
		return cmp.Or(text, hostName()), nil
	}, nodeNamePattern.MatchString)
}

func hostName() string {
	host, _ := os.Hostname() // on error, fall back to "node"
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	name := regexp.MustCompile(`[^a-z0-9-]`).ReplaceAllString(host, "")
	return cmp.Or(name[:min(len(name), 32)], "node")
}

// pathPrefix is a clean URL path without a trailing slash, or empty.
func pathPrefix(field *string) setting.Value {
	return setting.ValidText(field, "a path such as /.klatch", func(text string) bool {
		return text == "" || len(text) > 1 && path.Clean("/"+text) == text && !strings.ContainsAny(text, "?#% ")
	})
}
