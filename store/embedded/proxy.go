package embedded

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"

	"klatch/store"
)

// checkDirect returns an error if proxy applies to any member address. etcd always reads its Raft proxy from the
// environment, which belongs to the host program, so the store can only refuse to start.
func checkDirect(proxy func(*http.Request) (*url.URL, error), addresses ...string) error {
	for _, address := range addresses {
		if _, err := netip.ParseAddrPort(address); err != nil {
			continue // a seed with a host name; members dial each other by IP address
		}
		if via, err := proxy(&http.Request{URL: &url.URL{Scheme: "https", Host: address}}); via != nil || err != nil {
			return fmt.Errorf("%w: traffic to the member at %s would go through HTTPS_PROXY: "+
				"add the network of the nodes to NO_PROXY, for example 10.0.0.0/8", store.ErrInvalid, address)
		}
	}
	return nil
}
