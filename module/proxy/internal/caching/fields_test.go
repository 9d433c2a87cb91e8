package caching

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
)

const pageURL = "http://shop.example/page"

// sendDirectly is like send for a GET from an untrusted address.
func sendDirectly(p *testProxy, fields ...string) string {
	reply, request := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, pageURL, nil)
	set(request.Header, fields...)
	p.ServeHTTP(reply, request)
	return reply.Body.String()
}

// echoField returns an origin whose body is the value of a request field.
func echoField(name string, fields ...string) localOrigin {
	return func(r *http.Request) *http.Response {
		return localResponse(http.StatusOK, []byte(r.Header.Get(name)), fields...)
	}
}

func TestForwardedIdentityCountsAsAuthorization(t *testing.T) {
	for name := range strings.FieldsSeq(`X-Forwarded-User X-Forwarded-Email X-Forwarded-Groups X-Forwarded-Access-Token
		X-Forwarded-Preferred-Username X-Forwarded-Client-Cert X-Auth-Request-User Remote-User Remote-Groups`) {
		p := newLocalProxy(t, echoField(name, "Cache-Control: max-age=60"))
		for _, user := range []string{"ann", "bob", "", "ann"} {
			if got := send(p, http.MethodGet, pageURL, name+": "+user).Body.String(); got != user {
				t.Errorf("%s: %q got the page of %q", name, user, got)
			}
		}
		p = newLocalProxy(t, echoField(name, "Cache-Control: public, max-age=60"))
		send(p, http.MethodGet, pageURL, name+": ann")
		if got := send(p, http.MethodGet, pageURL, name+": bob").Body.String(); got != "ann" {
			t.Errorf("%s: public response = %q, want the cached one", name, got)
		}
	}
}

// A field that the origin does not see must neither select nor fill a variant.
func TestForgedFieldSelectsNoVariant(t *testing.T) {
	for _, name := range []string{"X-Forwarded-User", "Remote-User", "X-Real-Ip", "X-Forwarded-Prefix"} {
		p := newLocalProxy(t, echoField(name, "Cache-Control: s-maxage=60", "Vary: "+name))
		for range 2 { // before and after ann's page is cached
			if got := sendDirectly(p, name+": ann"); got != "" {
				t.Errorf("%s: a forger got the page of %q", name, got)
			}
			if got := send(p, http.MethodGet, pageURL, name+": ann").Body.String(); got != "ann" {
				t.Errorf("%s: ann got the page of %q", name, got)
			}
		}
	}
}

func TestForwardedFieldsAreInTheKey(t *testing.T) {
	for _, name := range []string{"X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-Org"} {
		synctest.Test(t, func(t *testing.T) {
			fetches := 0
			origin := func(w http.ResponseWriter, r *http.Request) {
				fetches++
				cacheable(r.Header.Get(name))(w, r)
			}
			check := func(source string, p *testProxy, wantFetches int) {
				for _, value := range []string{"1", "2"} {
					if got := send(p, http.MethodGet, pageURL, name+": "+value).Body.String(); got != value {
						t.Errorf("%s: %s from %s = %q", name, value, source, got)
					}
				}
				if got := sendDirectly(p, name+": 1"); got == "1" || got == "2" || fetches != wantFetches {
					t.Errorf("%s from %s: others get %q after %d fetches, want %d", name, source, got, fetches,
						wantFetches)
				}
			}
			nodes, _ := threeProxies(t, origin)
			check("the origin", nodes["n1"], 3)
			check("a peer", nodes["n2"], 3)
			send(nodes["n1"], "PURGE", pageURL)
			check("the origin, after a purge", nodes["n1"], 6)

			p := newSimulatedProxy(t, origin, onDisk(t.TempDir(), "store"))
			check("the origin", p, 9)
			check("memory", p, 9)
			written(t, p)
			p.cache.memory.entries.InvalidateAll()
			check("disk", p, 9)
		})
	}
}

func TestLoadBalancerFieldsShareTheKey(t *testing.T) {
	p := newLocalProxy(t, echoField("", "Cache-Control: max-age=60"))
	r := httptest.NewRequest(http.MethodGet, pageURL, nil)
	r.RemoteAddr = "127.0.0.1:1"
	set(r.Header, "X-Forwarded-For: 9.9.9.9", "X-Forwarded-Proto: https", "X-Forwarded-Host: shop.example",
		"X-Forwarded-Port: 443", "X-Forwarded-Server: pod-7", "X-Real-Ip: 9.9.9.9", "X-Request-Id: 1")
	allocations := testing.AllocsPerRun(10, func() {
		if p.ingress.screenFields(r); p.ingress.forwardedKey(r) != "" {
			t.Errorf("%v changes the key", r.Header)
		}
	})
	if allocations != 0 {
		t.Errorf("screening allocates %v times, want 0", allocations)
	}
}

func TestWriteInvalidatesLocationOnForwardedHost(t *testing.T) {
	version := 0
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		version++
		set(w.Header(), "Cache-Control: max-age=60", "Location: http://"+r.Header.Get("X-Forwarded-Host")+"/page")
		_, _ = io.WriteString(w, fmt.Sprint(version))
	})
	const host = "X-Forwarded-Host: www.example"
	send(p, http.MethodGet, pageURL, host)
	send(p, http.MethodPost, "http://shop.example/form", host)
	if got := send(p, http.MethodGet, pageURL, host).Body.String(); got != "3" {
		t.Errorf("version after the write = %s, want 3", got)
	}
}

// An authenticating proxy overwrites only the hyphenated name, so the alias is the client's.
func TestTrustedProxyCannotForwardAliases(t *testing.T) {
	for name := range strings.FieldsSeq(`X_Auth_Request_User X-Auth-Request_User Remote_User Remote.User Client_Cert
		X_Real_Ip X_Ssl_Client_Verify X_Forwarded_User X.Forwarded.Host`) {
		p := newLocalProxy(t, echoField(name))
		if got := send(p, http.MethodGet, pageURL, name+": admin").Body.String(); got != "" {
			t.Errorf("the origin received %s: %s", name, got)
		}
	}
	p := newLocalProxy(t, echoField("Api_Version"))
	if got := send(p, http.MethodGet, pageURL, "Api_Version: 2").Body.String(); got != "2" {
		t.Errorf("the origin received Api_Version: %q, want 2", got)
	}
}

func TestRulesSeeForwardingFieldsOnlyFromTrustedProxies(t *testing.T) {
	for name := range strings.FieldsSeq("X-Forwarded-For Forwarded X-Forwarded-Proto X-Real-Ip") {
		p := newLocalProxy(t, echoField("X-Office"))
		setRules(t, p, "[{match: {header: "+name+"=10.*}, set-request-headers: {X-Office: 1}}]")
		if got := sendDirectly(p, name+": 10.0.0.1"); got != "" {
			t.Errorf("%s from a client matched the rule", name)
		}
		if got := send(p, http.MethodGet, pageURL, name+": 10.0.0.1").Body.String(); got != "1" {
			t.Errorf("%s from a trusted proxy did not match the rule", name)
		}
	}
}
