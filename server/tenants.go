package server

import (
	"errors"
	"net/netip"

	"klatch/internal/listener/authority"
	"klatch/internal/node"
	"klatch/internal/tenant"
)

// apiTenants resolves the tenant of an API request.
type apiTenants struct{ *node.Tenants }

// ByHost implements admin.Tenants. Unless a tenant claims them, localhost and IP addresses select the default tenant:
// clients use them to call the API of a particular node.
func (t apiTenants) ByHost(host string) (*node.Tenant, error) {
	found, err := t.Tenants.ByHost(host)
	if errors.Is(err, tenant.ErrUnknownHost) && isAddress(host) {
		return t.Default(), nil
	}
	return found, err
}

// isAddress reports whether a host is localhost or an IP address.
func isAddress(host string) bool {
	name := authority.Name(host)
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost"
}
