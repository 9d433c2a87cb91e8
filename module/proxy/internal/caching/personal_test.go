package caching

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const invoiceURL = "http://shop.example/invoice"

// Ann's response must reach nobody else: not as a hit, not on demand, not from a peer, and not in an outage.
func TestPersonalResponseIsNotStored(t *testing.T) {
	for _, control := range []string{
		"public, max-age=0", "public", "public, no-cache, max-age=60", "public, max-age=0, stale-while-revalidate=60",
		"max-age=60", "max-age=60, must-revalidate",
	} {
		for _, credential := range []string{"Cookie: sid=", "Cookie: lang=de; sid=", "X-Api-Key: ", "Authorization: "} {
			for _, list := range []string{"", "[ttl: 1h]", "[default-ttl: 1h]", "[key-cookies: lang]"} {
				synctest.Test(t, func(t *testing.T) {
					var down atomic.Bool
					nodes, _ := threeProxies(t, func(w http.ResponseWriter, _ *http.Request) {
						if down.Load() {
							panic(http.ErrAbortHandler)
						}
						set(w.Header(), "Cache-Control: "+control, "Last-Modified: Thu, 01 Jan 1998 00:00:00 GMT")
						_, _ = io.WriteString(w, "for Ann")
					})
					for _, p := range nodes {
						setRules(t, p, list)
					}
					own := send(nodes["n1"], http.MethodGet, invoiceURL, credential+"ann").Body.String()
					if own != "for Ann" {
						t.Fatalf("Ann got %q, want her response", own)
					}
					synctest.Wait()
					down.Store(true)
					for _, other := range []string{
						"Accept: */*", "Cache-Control: max-stale", "Cookie: lang=de", credential + "bob",
					} {
						for name, p := range nodes {
							if got := send(p, http.MethodGet, invoiceURL, other); got.Code != http.StatusBadGateway {
								t.Errorf("%q for %q with the rules %q: %q on %s got %d %q, want 502",
									control, credential, list, other, name, got.Code, got.Body)
							}
						}
					}
				})
			}
		}
	}
}

func TestUserDoesNotGetGuestsPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, "", anHour)
		s.miss("/")
		s.wantBody(s.miss("/", "Cookie: sid=ann"), "/ sid=ann")
		s.wantBody(s.hit("/"), "/")
	})
}

func TestRulesDecideWhichCookiesAreCredentials(t *testing.T) {
	for _, c := range []struct {
		rules, cookie string
		stored        bool
	}{
		{"", "lang=de", false},
		{"[ignore-cookies: lang]", "lang=de", true},
		{"[ignore-cookies: lang]", "lang=de; sid=ann", false},
		{"[keep-cookies: []]", "lang=de; sid=ann", true},
		{"[keep-cookies: lang]", "lang=de; sid=ann", false},
		{"[key-cookies: lang]", "lang=de;", true},
		{"[key-cookies: lang]", "sid=ann; lang=de", false},
		{"[{key-cookies: lang, keep-cookies: lang}]", "lang=de; sid=ann", true},
		{"[{match: {path: /other}, key-cookies: lang}]", "lang=de", false},
		{"[key-cookies: klatch]", "klatch=ann", false},
		{"[vary: cookie]", "lang=de; sid=ann", true},
		{"[set-response-headers: {Klatch-Cache-Control: max-age=60}]", "sid=ann", true},
		{"[set-response-headers: {Klatch-Cache-Control: max-age=0}]", "sid=ann", false},
		{"[set-response-headers: {Cache-Control: s-maxage=60}]", "sid=ann", false},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRuledSite(t, c.rules, anHour)
				s.miss("/", "Cookie: "+c.cookie)
				s.expect(!c.stored, "/", "Cookie: "+c.cookie)
			})
		})
	}
}

func TestKeyedCookiesKeepResponsesApart(t *testing.T) {
	for _, list := range []string{"[key-cookies: lang]", "[vary: Cookie]"} {
		synctest.Test(t, func(t *testing.T) {
			s := newRuledSite(t, list, anHour)
			s.miss("/", "Cookie: lang=de")
			s.wantBody(s.miss("/", "Cookie: lang=en"), "/ lang=en")
			s.wantBody(s.miss("/", "Cookie: lang=de; sid=ann"), "/ lang=de; sid=ann")
			s.wantBody(s.miss("/"), "/")
			s.wantBody(s.hit("/", "Cookie: lang=de"), "/ lang=de")
		})
	}
}

// annsRecord is a personal page as 0.3.0 stored it. Nothing in it shows that the request had a cookie.
func annsRecord() []byte {
	return objectRecord{
		URL: invoiceURL, Status: http.StatusOK, Header: map[string][]string{"Cache-Control": {"max-age=60"}},
		Requested: time.Now(), Received: time.Now(), Body: []byte("for Ann"),
	}.Encode()
}

func TestOldDiskCacheIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, record := t.TempDir(), annsRecord()
		name := fmt.Sprintf("%x.cached", sha256.Sum256([]byte(diskKey("store", cacheKey{"shop", invoiceURL}, ""))))
		file := binary.BigEndian.AppendUint32(record, crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)))
		if err := os.WriteFile(filepath.Join(dir, name), file, 0o600); err != nil {
			t.Fatal(err)
		}
		p := newSimulatedProxy(t, cacheable("for guests"), onDisk(dir, "store"))
		if got := send(p, http.MethodGet, invoiceURL).Body.String(); got != "for guests" {
			t.Errorf("got %q, want the origin's page", got)
		}
		if _, err := os.Stat(filepath.Join(dir, name)); !os.IsNotExist(err) {
			t.Errorf("Stat of the old file = %v, want that it does not exist", err)
		}
	})
}

func TestMaxStaleDoesNotReviveExpiredLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var expired atomic.Bool
		p := newSimulatedProxy(t, func(w http.ResponseWriter, _ *http.Request) {
			if expired.Load() {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			set(w.Header(), "Cache-Control: public, max-age=0", `ETag: "1"`)
		})
		send(p, http.MethodGet, invoiceURL+"?signature=1")
		synctest.Wait()
		expired.Store(true)
		got := send(p, http.MethodGet, invoiceURL+"?signature=1", "Cache-Control: max-stale").Code
		if got != http.StatusForbidden {
			t.Errorf("got %d, want the origin's 403", got)
		}
	})
}
