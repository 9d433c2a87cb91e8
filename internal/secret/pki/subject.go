package pki

import (
	"crypto/x509"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"klatch/internal/setting"
)

// Subject holds the names for which a certificate is valid.
type Subject struct {
	Name  string // the first name, which also names the files
	given []string
	hosts []string
	ips   []net.IP
}

// hostName matches the names that all clients accept. Java, for one, rejects an underscore. The last label of a host
// name is never a number, so a mistyped IP address does not match.
var hostName = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*([0-9][0-9-]*)?[a-z]([a-z0-9-]*[a-z0-9])?$`)

// ParseSubject parses a comma-separated list of host names and IP addresses. It adds those of the loopback interface,
// for the commands that run beside a node. They come last, because clients that discover a node verify its first name.
func ParseSubject(list string) (Subject, error) {
	given := setting.Split(list)
	if len(given) == 0 {
		return Subject{}, fmt.Errorf("%q is neither an IP address nor a host name", list)
	}
	s := Subject{Name: given[0], given: given}
	if strings.EqualFold(s.Name, caName) {
		return Subject{}, fmt.Errorf("%s.pem is the CA's certificate: put another name first", caName)
	}
	for _, name := range slices.Concat(given, []string{"localhost", "127.0.0.1", "::1"}) {
		host := strings.ToLower(name)
		switch ip := net.ParseIP(name); {
		case slices.Contains(s.hosts, host), slices.ContainsFunc(s.ips, ip.Equal):
		case ip != nil:
			s.ips = append(s.ips, ip)
		case hostName.MatchString(host):
			s.hosts = append(s.hosts, host)
		default:
			return Subject{}, fmt.Errorf(
				"%q is neither an IP address nor a host name of letters, digits, hyphens and dots", name)
		}
	}
	return s, nil
}

// String returns the list that ParseSubject was given.
func (s Subject) String() string { return strings.Join(s.given, ",") }

func (s Subject) matches(cert *x509.Certificate) bool {
	return slices.Equal(cert.DNSNames, s.hosts) && slices.EqualFunc(cert.IPAddresses, s.ips, net.IP.Equal)
}
