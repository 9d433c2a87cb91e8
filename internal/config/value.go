package config

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"

	"klatch/internal/sessionhttp"
	"klatch/internal/setting"
	"klatch/proto"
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
func patterns(field *sessionhttp.Patterns, parse func(...string) (sessionhttp.Patterns, error)) setting.Value {
	return setting.Phrases(field, "patterns of requests such as /cart/ or POST /order/{id}",
		func(texts []string) (sessionhttp.Patterns, error) { return parse(texts...) })
}

// waivers accepts the values that [InsecureRisk] knows.
func waivers(field *[]string) setting.Value {
	const accepts = "http (no TLS), api (no tokens), or both: --insecure=http,api"
	return setting.ListOf(field, accepts, func(text string) (string, error) {
		text = strings.ToLower(text)
		if InsecureRisk(text) == "" {
			return "", errors.New("unknown protection")
		}
		return text, nil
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

// nodeName accepts a node name. An empty value selects the host name, and a final {replica} is replaced.
func nodeName(field *string) setting.Value {
	return setting.ValueOf(field, "1 to 32 of a-z, 0-9 and -, such as n1", func(text string) (string, error) {
		if prefix, ok := strings.CutSuffix(text, "{replica}"); ok {
			return fmt.Sprintf("%s%.12s", prefix, cmp.Or(composeReplica(), hostName())), nil
		}
		return cmp.Or(text, hostName()), nil
	}, nodeNamePattern.MatchString)
}

// nodeNames accepts the names of nodes, or of the hosts from which the nodes take them.
func nodeNames(field *[]string) setting.Value {
	return setting.ListOf(field, "names of nodes or their hosts, such as web1,web2", func(text string) (string, error) {
		if nameOfHost(text) == "" || strings.Contains(text, ":") || net.ParseIP(text) != nil {
			return "", errors.New("not a name")
		}
		return nameOfHost(text), nil
	})
}

func hostName() string {
	host, _ := os.Hostname() // on error, fall back to "node"
	return cmp.Or(nameOfHost(host), "node")
}

// nameOfHost turns a host name into a node name. A hash replaces the middle of one that is too long, because the pods
// of one workload differ only at the end, and those of two workloads may differ anywhere.
func nameOfHost(host string) string {
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	name := regexp.MustCompile(`[^a-z0-9-]`).ReplaceAllString(host, "")
	if len(name) <= 32 {
		return name
	}
	return fmt.Sprintf("%s-%08x-%s", name[:14], crc32.ChecksumIEEE([]byte(name)), name[len(name)-8:])
}

// composeReplica returns the number at the end of this container's name, or "" outside Docker Compose. Only Docker's
// name server reveals that name: net.LookupAddr would return the container's ID from /etc/hosts.
func composeReplica() string {
	ips, err := net.LookupHost(hostName())
	if err != nil {
		return ""
	}
	reverse, _ := dns.ReverseAddr(ips[0]) // the address is valid
	client := dns.Client{Net: "tcp", Timeout: 10 * time.Second}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(reverse, dns.TypePTR), "127.0.0.11:53")
	if err != nil || len(reply.Answer) == 0 {
		return ""
	}
	container, _, _ := strings.Cut(dns.Field(reply.Answer[0], 1), ".") // PROJECT-SERVICE-NUMBER.NETWORK
	return container[strings.LastIndexAny(container, "-_")+1:]
}

// pathPrefix is a clean URL path without a trailing slash, or empty.
func pathPrefix(field *string) setting.Value {
	return setting.ValidText(field, "a path such as /.klatch", func(text string) bool {
		return text == "" || len(text) > 1 && path.Clean("/"+text) == text && !strings.ContainsAny(text, "?#% ")
	})
}

// Dialable accepts a host and port that clients can connect to, or an empty value.
func Dialable(field *string) setting.Value {
	accepts := fmt.Sprintf("host:port in at most %d bytes, such as web1.example:7000", proto.MaxEndpointBytes)
	asIs := func(text string) (string, error) { return text, nil }
	return setting.ValueOf(field, accepts, asIs, func(text string) bool { return text == "" || isDialable(text) })
}

// hostPattern matches a host name. It allows underscores, as in the names of containers.
var hostPattern = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*\.?$`)

func isDialable(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil || len(address) > proto.MaxEndpointBytes {
		return false
	}
	ip, err := netip.ParseAddr(host)
	if err != nil && !hostPattern.MatchString(host) {
		return false
	}
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number != 0 && !ip.IsUnspecified()
}

// isUnquoted reports whether text lacks the quotes that docker --env-file passes on as they are.
func isUnquoted(text string) bool {
	return !strings.HasPrefix(text, `"`) && !strings.HasPrefix(text, "'")
}
