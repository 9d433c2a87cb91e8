package console

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch"
	"klatch/internal/sessiondb"
	"klatch/proto"
	"klatch/server"
	"klatch/store"
	"klatch/store/sqlite"
)

var browseSessions = flag.Int("browse.sessions", 500, "number of stored sessions in BenchmarkBrowse")

// BenchmarkBrowse measures the console's session list on a node with SQLite, over loopback, and its effect on the
// latency of session reads:
//
//	go test ./module/console -run '^$' -bench Browse -benchtime 100x -browse.sessions 1000000
func BenchmarkBrowse(b *testing.B) {
	path, count := filepath.Join(b.TempDir(), "klatch.db"), *browseSessions
	seedSessions(b, path, count)
	servers := server.New(server.Options{Modules: []server.Module{New()}})
	node, err := klatch.Open(klatch.Config{
		Application: "default",
		Name:        "n1", Store: "sqlite:" + path, Servers: servers, Logger: slog.New(slog.DiscardHandler),
		Settings: map[string]string{"http": "127.0.0.1:0", "admin": "127.0.0.1:0"},
	})
	if err != nil {
		b.Fatal(err)
	}
	defer node.Close()
	defer http.DefaultClient.CloseIdleConnections()
	public, admin := "http://"+servers.Address("http"), "http://"+servers.Address("admin")

	const row = "/sessions/detail?"
	pages := []struct {
		name, url string
	}{
		{"first", admin + "/sessions"},
		{"deep", admin + "/sessions?cursor=" + cursorAfter(b, admin, count*9/10)},
		{"user", admin + "/sessions?user=" + seededUser(count/2)},
	}
	for _, page := range pages {
		benchmarkPage(b, page.name, page.url, row)
	}

	// The two conditions alternate, so that both see the near cache warm up. The browser never pauses.
	b.Run("reads", func(b *testing.B) {
		read := func(latencies []time.Duration) []time.Duration {
			for range 100 {
				_, took := timedGet(b, public+"/v1/sessions/"+seededID(rand.IntN(count)), "application/json")
				latencies = append(latencies, took)
				time.Sleep(time.Millisecond)
			}
			return latencies
		}
		var quiet, browsed []time.Duration
		for b.Loop() {
			quiet = read(quiet)
			browsing, stop := context.WithCancel(b.Context())
			var browser sync.WaitGroup
			browser.Go(func() {
				for browsing.Err() == nil {
					timedGet(b, pages[rand.IntN(len(pages))].url, "text/html")
				}
			})
			browsed = read(browsed)
			stop()
			browser.Wait()
		}
		for name, latencies := range map[string][]time.Duration{"quiet": quiet, "browsing": browsed} {
			slices.Sort(latencies)
			b.ReportMetric(milliseconds(latencies[len(latencies)/2]), name+"-p50-ms")
			b.ReportMetric(milliseconds(latencies[len(latencies)*99/100]), name+"-p99-ms")
		}
	})
}

// benchmarkPage times a console page, which must contain row.
func benchmarkPage(b *testing.B, name, url, row string) {
	b.Run(name, func(b *testing.B) {
		var slowest time.Duration
		for b.Loop() {
			body, took := timedGet(b, url, "text/html")
			if slowest = max(slowest, took); !strings.Contains(body, row) {
				b.Fatalf("GET %s = %.2000s, want rows", url, body)
			}
		}
		b.ReportMetric(milliseconds(b.Elapsed())/float64(b.N), "mean-ms")
		b.ReportMetric(milliseconds(slowest), "max-ms")
	})
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// timedGet returns the body of a successful response, and the time to its last byte.
func timedGet(b *testing.B, url, accept string) (string, time.Duration) {
	request, err := http.NewRequestWithContext(b.Context(), http.MethodGet, url, nil)
	if err != nil {
		b.Error(err)
		return "", 0
	}
	request.Header.Set("Accept", accept)
	began := time.Now()
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		b.Error(err)
		return "", 0
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		b.Errorf("GET %s = %s %.500s, %v, want 200", url, response.Status, body, err)
	}
	return string(body), time.Since(began)
}

// cursorAfter pages through the first n sessions, and returns the cursor that follows them.
func cursorAfter(b *testing.B, admin string, n int) string {
	var page struct{ Next string }
	for ; n > 0; n -= 1000 {
		url := fmt.Sprintf("%s/v1/sessions?limit=%d&cursor=%s", admin, min(n, 1000), page.Next)
		body, _ := timedGet(b, url, "application/json")
		page.Next = ""
		if err := json.Unmarshal([]byte(body), &page); err != nil || page.Next == "" {
			b.Fatalf("GET %s = %.500s, %v, want a cursor", url, body, err)
		}
	}
	return page.Next
}

const sessionsPerUser = 4

func seededID(i int) string   { return sessiondb.Secret(fmt.Sprint(i)).ID() }
func seededUser(i int) string { return fmt.Sprint("user", i/sessionsPerUser) }

// seedSessions writes logged-in sessions of about 300 bytes and their users' records to a new store.
// As in real use, the order of the writes is unrelated to that of the keys.
func seedSessions(b *testing.B, path string, count int) {
	db, err := sqlite.Open(b.Context(), sqlite.Options{Path: path})
	if err != nil {
		b.Fatal(err)
	}
	defer db.Close()
	now, clock := time.Now(), proto.NewClock(time.Now)
	attributes := proto.Attributes{}.With(map[string]sessiondb.Value{"cart": sessiondb.Bytes(make([]byte, 200))}, nil)
	var changes []store.Change
	put := func(kind proto.Kind, id string, value []byte, ttl time.Duration) {
		changes = append(changes, store.Change{
			Verb: store.Put, Key: proto.NewKey(proto.DefaultTenant, kind, id), Value: value,
			PutOptions: store.PutOptions{TTL: ttl},
		})
	}
	var user proto.User
	for i := range count {
		s := proto.Session{
			Created: now, LastAccess: now, Idle: 24 * time.Hour, User: seededUser(i), Attributes: attributes,
		}
		s.Stamp(clock.Next(0), 1)
		s.Changed = s.Version
		put(proto.KindSession, seededID(i), s.Encode(), s.Idle)

		last := i == count-1
		user.Sessions = append(user.Sessions, proto.UserSession{ID: seededID(i), Bound: s.Created})
		if len(user.Sessions) == sessionsPerUser || last {
			user.Version = s.Version
			put(proto.KindUser, s.User, user.Encode(), store.Forever)
			user.Sessions = nil
		}
		if len(changes) >= store.MaxChanges-1 || last {
			if _, err := db.Transact(b.Context(), changes); err != nil {
				b.Fatal(err)
			}
			changes = nil
		}
	}
	b.Logf("stored %d sessions in %v", count, time.Since(now).Round(time.Millisecond))
}
