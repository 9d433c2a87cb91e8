package config

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"strings"

	"klatch/internal/setting"
	"klatch/store"
)

// AutoGossip is the value of Config.Gossip that lets the node choose its gossip address; see cluster.ListenNear.
const AutoGossip = "auto"

// gossipAddress accepts a listen address, [AutoGossip], or "off", which is stored as "".
func gossipAddress(field *string) setting.Value {
	return setting.ValueOf(field, "host:port with a port from 0 to 65535, such as 0.0.0.0:7946, or auto or off",
		func(text string) (string, error) {
			if on, err := setting.ParseBool(text); err == nil && !on {
				return "", nil
			}
			if strings.EqualFold(text, AutoGossip) {
				return AutoGossip, nil
			}
			return text, nil
		}, func(text string) bool { return text == AutoGossip || setting.IsAddress(text) })
}

// StoreServers returns the hosts of a network store, and nil for any other store.
func StoreServers(url string) []string {
	connector, _ := store.Parse(url) // Problems reports the error
	if on, ok := connector.(store.NetworkConnector); ok {
		return on.Servers()
	}
	return nil
}

// ResolveStoreServers is like [StoreServers], but follows a DNS SRV record.
func ResolveStoreServers(url string) []string {
	connector, _ := store.Parse(url) // Problems reports the error
	if resolver, ok := connector.(store.ServerResolver); ok {
		return resolver.ResolveServers()
	}
	return StoreServers(url)
}

// SeedsInStore reports whether the node finds its peers only through the store.
func (c *Config) SeedsInStore() bool {
	return c.Gossip != "" && len(c.Join) == 0 && StoreServers(c.Store) != nil
}

// SecretInStore reports whether the store holds the cluster secret.
func (c *Config) SecretInStore() bool {
	return c.Gossip != "" && c.SecretPath() == "" && c.ClusterSecret == "" && StoreServers(c.Store) != nil
}

// instanceName returns the default name of a node that may share its host with others. They differ in their client
// ports, so the port makes the name unique and keeps it stable across restarts.
func (c *Config) instanceName() string {
	suffix := strings.ToLower(rand.Text()[:6])
	if listeners := c.ClientListeners(); len(listeners) > 0 {
		switch _, port, _ := net.SplitHostPort(listeners[0].Address); port {
		case defaultHTTPPort:
			return hostName()
		case "0":
		default:
			suffix = port
		}
	}
	return nameOfHost(hostName() + "-" + suffix)
}

// NameOfPlace returns a name for the node that listens on a local address of this host. Host names alone are not
// unique: some platforms call each instance localhost. A container that restarts in the same place gets the same name,
// which shows it that its predecessor is dead, so it need not wait for that node's registration to expire.
func NameOfPlace(address string) string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // only Linux has one
	place := []string{hostName(), address, string(boot)}
	interfaces, _ := net.InterfaceAddrs() // the other parts may suffice
	for _, a := range interfaces {
		if network, ok := a.(*net.IPNet); ok && !network.IP.IsLinkLocalUnicast() { // those follow a random MAC address
			place = append(place, a.String())
		}
	}
	return fmt.Sprintf("%.23s-%.4x", hostName(), sha256.Sum256([]byte(strings.Join(place, " "))))
}
