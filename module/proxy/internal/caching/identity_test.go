package caching

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSingleSignOnIdentityIsNotShared(t *testing.T) {
	const (
		// Anyone can forge these, so only a trusted proxy may send them.
		asserted = `X-Amzn-Oidc-Identity X-WEBAUTH-USER X-SSL-Client-S-DN X-SSL-Client-Serial Ssl-Client-Subject-Dn
			X-Goog-Authenticated-User-Email X-authentik-username X-authentik-name Tailscale-User-Login X-Vouch-User
			X-MS-CLIENT-PRINCIPAL-NAME X-Pomerium-Claim-Email OIDC_CLAIM_sub Cf-Access-Authenticated-User-Email
			X-Amzn-Mtls-Clientcert-Subject X-Remote-Group`
		// The origin verifies these.
		verified = `Cf-Access-Jwt-Assertion X-Goog-Iap-Jwt-Assertion X-Amzn-Oidc-Data X-Amzn-Oidc-Accesstoken
			X-Pomerium-Jwt-Assertion X-authentik-jwt X-Vouch-Token OIDC_access_token X-MS-TOKEN-AAD-ID-TOKEN
			X-Auth-Token X_Auth_Token X-User-Id X-Userinfo`
	)
	for names, passes := range map[string]bool{asserted: false, verified: true} {
		for name := range strings.FieldsSeq(names) {
			p := newLocalProxy(t, echoField(name, "Cache-Control: max-age=600"))
			for _, user := range []string{"ann", "bob", "", "ann"} {
				if got := send(p, http.MethodGet, pageURL, name+": "+user).Body.String(); got != user {
					t.Errorf("%s: %q got the page of %q", name, user, got)
				}
				want := ""
				if passes {
					want = user
				}
				if got := sendDirectly(p, name+": "+user); got != want {
					t.Errorf("%s: %q from an untrusted address got %q, want %q", name, user, got, want)
				}
			}
		}
	}
}

func TestOrdinaryFieldsAreNoIdentity(t *testing.T) {
	p := newLocalProxy(t, echoField(""))
	for name := range strings.FieldsSeq(`User-Agent Sec-Fetch-User X-Original-User-Agent X-Useragent X-Csrf-Token
		X-XSRF-TOKEN X-Api-Key X-Amzn-Trace-Id X-Amzn-Tls-Version Cf-Ray Cf-Visitor Cf-Ipcountry Cdn-Loop Traceparent
		X-Ssl-Cipher X-Ssl-Client-Verify X-Appengine-User-Ip Cloudfront-Viewer-Ja3-Fingerprint X-Requested-With
		Access-Control-Request-Method X-Envoy-Expected-Rq-Timeout-Ms`) {
		r := httptest.NewRequest(http.MethodGet, pageURL, nil)
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set(name, "1")
		if n := testing.AllocsPerRun(1, func() { p.ingress.screenFields(r) }); n != 0 || len(r.Header) != 1 {
			t.Errorf("%s: screened to %v with %v allocations, want no change and none", name, r.Header, n)
		}
	}
}

// BenchmarkScreenFields measures the screening of a browser's request behind a load balancer.
func BenchmarkScreenFields(b *testing.B) {
	p := newLocalProxy(b, echoField(""))
	r := httptest.NewRequest(http.MethodGet, pageURL, nil)
	r.RemoteAddr = "127.0.0.1:1"
	for name := range strings.FieldsSeq(`Accept Accept-Encoding Accept-Language Cookie User-Agent Sec-Fetch-User Dnt
		Origin X-Forwarded-For X-Forwarded-Proto X-Forwarded-Port X-Real-Ip X-Request-Id X-Amzn-Trace-Id`) {
		r.Header.Set(name, "1")
	}
	b.ReportAllocs()
	for b.Loop() {
		p.ingress.screenFields(r)
	}
}
