package caching

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/module/proxy/internal/rules"
)

func TestRulesRecognizeEveryReadingOfCookie(t *testing.T) {
	for _, spelling := range []string{
		"a=1 NAME=x", "a=1\tNAME = x", "a=1,NAME=x", "a NAME=x", "a=b=c d=e NAME=x", "NAME[]=x", "NAME[a][b]=x",
		"NAME%5B%5D=x", "NAME%00a=x", "a=1 NAME[]=x",
	} {
		for name, list := range map[string]string{
			"lang": "[{key-cookies: lang}]", "cart": "[{match: {cookie: cart}, bypass: true}]",
			"theme": "[{ignore-cookies: theme}]", "klatch": "",
		} {
			synctest.Test(t, func(t *testing.T) {
				s := newRuledSite(t, list, anHourShared)
				cookie := strings.Replace(spelling, "NAME", name, 1)
				s.miss("/", "Cookie: "+cookie)
				if got := send(s.testProxy, http.MethodGet, "/").Body.String(); got != "/" {
					t.Errorf("%s: after the cookie %q, others get %q", list, cookie, got)
				}
				s.hit("/", "Cookie: a="+name+"=1; b=c,"+name+"; x"+name+"[]=1")
			})
		}
	}
}

func TestRulesRecognizeEveryReadingOfParameter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, "[{match: {query: preview}, bypass: true}]", anHour)
		for query := range strings.FieldsSeq("preview[]=1 preview%5Ba%5D=1 preview%00=1 a=1;preview=1") {
			s.miss("/?" + query)
			s.miss("/?" + query)
		}
		s.miss("/?a[preview]=1")
		s.hit("/?a[preview]=1")
	})
}

func TestRulesMatchOriginalFieldsAfter304(t *testing.T) {
	for _, test := range []struct{ list, field, want string }{
		{"[{match: {response-header: X-Page}, remove-response-headers: X-Page, tags: t, ttl: 1h}]", "X-Page: 1", ""},
		{"[{match: {response-header: X-Page=1}, set-response-headers: {X-Page: 2}, tags: t, ttl: 1h}]",
			"X-Page: 1", "2"},
		{"[{unless: {response-header: X-Page}, set-response-headers: {X-Page: 2}, tags: t, ttl: 1h}]", "A: b", "2"},
		{"[{remove-response-headers: Cache-Control, tags: t}]", anHour, ""},
		{"[{match: {response-header: Cache-Control=*public*}, set-response-headers: {Cache-Control: no-cache}}, " +
			"{tags: t}]", "Cache-Control: public, max-age=3600", "no-cache"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newRuledSite(t, test.list, test.field, `Etag: "1"`, "Content-Type: text/html")
			name := "X-Page"
			if strings.HasPrefix(test.field, "Cache-Control") {
				name = "Cache-Control"
			}
			for round := range 3 {
				time.Sleep(time.Hour)
				s.miss("/")
				time.Sleep(59 * time.Minute)
				if got := s.hit("/").Header().Get(name); got != test.want {
					t.Errorf("%s: %s = %q after %d revalidations, want %q", test.list, name, got, round, test.want)
				}
			}
			send(s.testProxy, "PURGE", "/", "Surrogate-Key: t")
			s.miss("/")
		})
	}
}

func TestRulesChangeExpiresOnlyForClients(t *testing.T) {
	for _, action := range []string{
		"remove-response-headers: Expires", "set-response-headers: {Expires: 'Fri, 01 Jan 2100 00:00:00 GMT'}",
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newRuledSite(t, "[{"+action+"}]", "Expires: 0", "Last-Modified: Mon, 01 Jan 1990 00:00:00 GMT")
			s.miss("/")
			s.miss("/")
		})
	}
}

func TestRulesDoNotStoreRemovedPrivateFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, "[{remove-response-headers: [Set-Cookie, X-User]}]",
			`Cache-Control: max-age=60, private="X-User"`, "Set-Cookie: id=ann", "X-User: ann")
		s.miss("/")
		s.hit("/")
		for _, e := range s.cache.memory.entries.All() {
			for name, values := range e.objects[0].Header {
				if strings.Contains(values[0], "ann") {
					t.Errorf("stored %s: %s", name, values)
				}
			}
		}
	})
}

func TestRulesPurgeCoversParametersIgnoredOnOtherHosts(t *testing.T) {
	for _, condition := range []string{
		"match: {host: www.shop.example}", "match: {host: '*.shop.example'}", "unless: {host: admin.example}",
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newRuledSite(t, "[{"+condition+", ignore-query: utm_*}]", anHour)
			const page = "http://www.shop.example/tea?utm_source=mail"
			s.miss(page)
			for _, method := range []string{"PURGE", http.MethodPost} {
				s.hit(page)
				send(s.testProxy, method, "http://admin.example/tea?utm_source=mail")
				s.miss(page)
			}
		})
	}
}

func TestRulesChangeStopsSharingFetchInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Second)
			cacheable(r.Header.Get("Cookie"))(w, r)
		})
		var inForce atomic.Pointer[rules.List]
		for _, p := range nodes {
			site := *p.siteOf(nil)
			p.opts.Rules = func(string) *rules.List { return inForce.Load() }
			p.siteOf = func(*http.Request) *Site {
				return &Site{Tenant: site.Tenant, Origin: site.Origin, Rules: inForce.Load()}
			}
		}
		var clients sync.WaitGroup
		visit := func(when string) {
			for i, node := range []string{"n1", "n1", "n2", "n2"} {
				clients.Go(func() {
					want := fmt.Sprint("user=", when, i)
					if got := send(nodes[node], http.MethodGet, "/cart", "Cookie: "+want).Body.String(); got != want {
						t.Errorf("%s got the cart of %s", want, got)
					}
				})
				synctest.Wait()
			}
		}
		visit("before")
		list, _ := rules.Parse([]byte("[key-cookies: user]"))
		inForce.Store(list)
		visit("during")
		clients.Wait()
		visit("after")
		clients.Wait()
	})
}
