package embedded

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"klatch/store"
)

func TestCheckDirectRejectsProxiedMembers(t *testing.T) {
	proxy := func(r *http.Request) (*url.URL, error) {
		if r.URL.Hostname() == "10.0.0.1" {
			return nil, nil
		}
		return &url.URL{Host: "proxy.example"}, nil
	}
	if err := checkDirect(proxy, "10.0.0.1:7946", "web2:7946"); err != nil {
		t.Errorf("checkDirect(exempt address, host name) = %v, want nil", err)
	}
	err := checkDirect(proxy, "10.0.0.1:7946", "10.0.0.2:7946")
	if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), "NO_PROXY") {
		t.Errorf("checkDirect(proxied address) = %v, want %v with advice on NO_PROXY", err, store.ErrInvalid)
	}
}
