//go:build e2e && manual

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
	"klatch/test/cacheclient"
)

const (
	// floodedMemory is small, but leaves room for the program's own code, of which about 45 MiB are resident.
	floodedMemory = 256 << 20
	floodBatch    = 100 // keys or names per request; the most that the API accepts
)

// flooded is a node with little memory, and two servers of an application. Each sends the calls for its caches and for
// its sessions on the same connection.
type flooded struct {
	*node
	servers  []*applications.Server
	writers  chan *cacheclient.Client // those that are idle
	position string                   // the JSON members with which a call names the latest epoch
}

// TestOverloadOfCaches floods the application caches of a node, through its API and through the Node.js client. The
// node must stay within its memory, and no login in that application may fail.
func TestOverloadOfCaches(t *testing.T) {
	for _, flood := range []struct {
		name              string
		clients, requests int
		evidence          func(f flooded) float64 // rises if the flood reaches the caches
		send              func(f flooded, n int) error
	}{
		// Without a limit, each of the first five would take more than the node's memory.
		{"API/keys", 16, 5000, flooded.valueBytes, flooded.fillKeys},
		{"API/names", 16, 20_000, flooded.valueBytes, flooded.useNames},
		{"API/small writes", 16, 10_000, flooded.valueBytes, func(f flooded, n int) error {
			return f.set(cacheclient.Values{First: n * floodBatch, Count: floodBatch, Size: 100})
		}},
		{"API/large writes", 16, 2000, flooded.valueBytes, func(f flooded, n int) error {
			return f.set(cacheclient.Values{First: n, Count: 1, Size: 500_000})
		}},
		{"API/abandoned leases", 16, 10_000, flooded.misses, func(f flooded, n int) error {
			return f.lease(n * floodBatch)
		}},
		// A node allows two connections per MiB. One in 64 requests gets the leases for which the others wait.
		{"API/waiters", 512, 10_000, flooded.misses, func(f flooded, n int) error {
			return f.lease(n / 64 * floodBatch)
		}},

		{"client/keys", 16, 2000, flooded.valueBytes, func(f flooded, n int) error {
			return f.page(n, "many=1&keys="+strings.Join(scopes(n*floodBatch), ","))
		}},
		{"client/names", 16, 20_000, flooded.valueBytes, func(f flooded, n int) error {
			return f.page(n, fmt.Sprintf("keys=1&cache=%0128d", n))
		}},
		{"client/abandoned loads", 200, 2000, flooded.misses, func(f flooded, n int) error {
			return f.abandon(n, 2*time.Second, "many=1&keys="+strings.Join(scopes(n*floodBatch), ","))
		}},
		// Both servers want each key, so one waits. That makes more waiting calls than fit on its WebSocket.
		{"client/waiters", 6000, 6000, flooded.misses, func(f flooded, n int) error {
			return f.abandon(n, 20*time.Second, fmt.Sprint("keys=", n/2))
		}},
	} {
		t.Run(flood.name, func(t *testing.T) {
			f := startFlooded(t)
			var logins, requests loadgen.Recorder
			var evidence float64
			stopLogins := startLoad(t, loadgen.Workload{Clients: 4, Pause: 20 * time.Millisecond, Do: func(c, n int) {
				began := time.Now()
				err := f.logIn(c, fmt.Sprint("user", c, "-", n))
				logins.Add(time.Since(began), err)
			}})
			loadgen.Workload{Clients: 1, Pause: time.Second, Do: func(_, _ int) {
				evidence = max(evidence, flood.evidence(f))
			}}.While(t.Context(), func() {
				loadgen.Workload{Clients: flood.clients, Total: flood.requests, Do: func(_, n int) {
					began := time.Now()
					err := flood.send(f, n)
					requests.Add(time.Since(began), err)
				}}.Run(t.Context())
			})
			stopLogins()

			wantNoFailures(t, "flood", &requests)
			wantNoFailures(t, "login", &logins)
			peak := f.PeakMemory()
			t.Logf("peak resident memory: %d MiB; the caches report %.0f bytes or misses", peak>>20, evidence)
			if peak > floodedMemory {
				t.Errorf("peak resident memory = %d MiB, want at most %d", peak>>20, floodedMemory>>20)
			}
			if evidence == 0 {
				t.Error("the caches have reported nothing, want the flood to reach them")
			}
		})
	}
}

func startFlooded(t *testing.T) flooded {
	f := flooded{node: newNodes(t, 1)[0]}
	f.startOn(testcluster.SQLite(t), "--memory", fmt.Sprint(floodedMemory))
	f.WaitReady()
	f.writers = make(chan *cacheclient.Client, 16)
	for _, client := range cacheclient.NewGroup(t, testcluster.Cluster{f.Node}, cap(f.writers)) {
		f.writers <- client
	}
	catalog := applications.StartCatalog(t)
	for range 2 {
		f.servers = append(f.servers, applications.ExpressPages.StartAlone(t,
			"CACHE=klatch", "SESSIONS=klatch", "KLATCH_NODES=http://"+f.API, "CATALOG="+catalog.URL))
	}
	var position struct {
		Source string
		Epoch  uint64
	}
	checked := f.do(http.MethodPost, "/v1/application-caches/check", `{"application":"flood"}`, ok)
	if err := json.Unmarshal(checked.body, &position); err != nil {
		t.Fatal(err)
	}
	f.position = fmt.Sprintf(`"source":%q,"epoch":%d,"since":%[2]d`, position.Source, position.Epoch)
	return f
}

func (f flooded) valueBytes() float64 { return f.Metric("klatch_application_cache_bytes") }

// misses counts the keys whose load the node has allowed.
func (f flooded) misses() float64 {
	return f.Metric("klatch_application_cache_reads_total", `result="miss"`)
}

// scopes returns floodBatch consecutive keys, in the form of the hashes that the API takes.
func scopes(first int) (keys []string) {
	for i := range floodBatch {
		keys = append(keys, fmt.Sprintf("%022d", first+i))
	}
	return keys
}

// post calls an operation of the application caches. body has the members of a JSON object.
func (f flooded) post(operation, body string) error {
	_, err := f.call(http.MethodPost, "/v1/application-caches/"+operation, "{"+body+"}")
	return err
}

// fill stores 1 KB for each key.
func (f flooded) fill(name string, keys []string) error {
	var items []string
	for _, key := range keys {
		items = append(items, fmt.Sprintf(`{"key":%q,"value":"%01336d","ttlMs":3600000}`, key, 0))
	}
	return f.post("fill", fmt.Sprintf(`"application":%q,"cache":%[1]q,%s,"items":[%s]`,
		name, f.position, strings.Join(items, ",")))
}

func (f flooded) fillKeys(n int) error { return f.fill("flood", scopes(n*floodBatch)) }

// useNames fills a cache of a new application, and reports hits for many more of its caches.
func (f flooded) useNames(n int) error {
	name := fmt.Sprintf("%0128d", n)
	hits := `"` + strings.Join(scopes(n*floodBatch), `":1,"`) + `":1`
	return errors.Join(
		f.fill(name, scopes(0)[:1]),
		f.post("check", fmt.Sprintf(`"application":%q,"hits":{%s}`, name, hits)))
}

// set writes values.
func (f flooded) set(values cacheclient.Values) error {
	client := <-f.writers
	defer func() { f.writers <- client }()
	return client.Set(values)
}

// lease asks for keys, and never fills them.
func (f flooded) lease(first int) error {
	return f.post("get", fmt.Sprintf(`"application":"flood","cache":"flood",%s,"version":2,"wait":true,"keys":["%s"]`,
		f.position, strings.Join(scopes(first), `","`)))
}

// visit sends a request to one of the servers, and returns the body of the response, whose status must be 200.
func (f flooded) visit(client *http.Client, server int, method, target string) (string, error) {
	url := "http://" + f.servers[server%len(f.servers)].Address + target
	got, err := requestWith(f.t.Context(), client, method, url, "")
	if err == nil && got.status != http.StatusOK {
		err = fmt.Errorf("%s %.100s: status %d: %s", method, target, got.status, got.body)
	}
	return string(got.body), err
}

func (f flooded) page(server int, query string) error {
	_, err := f.visit(&http.Client{Timeout: maxWait}, server, http.MethodGet, "/page?"+query)
	return err
}

// abandon requests a page whose load never ends, and disconnects after the timeout.
func (f flooded) abandon(server int, timeout time.Duration, query string) error {
	_, err := f.visit(&http.Client{Timeout: timeout}, server, http.MethodGet, "/page?delay=1h&size=1&"+query)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return fmt.Errorf("got a response or the error %v, want a timeout", err)
}

// logIn logs in on one server, and checks that the other knows the user.
func (f flooded) logIn(server int, user string) error {
	jar, _ := cookiejar.New(nil) // never fails
	browser := &http.Client{Jar: jar, Timeout: maxWait}
	if _, err := f.visit(browser, server, http.MethodPost, "/user?name="+user); err != nil {
		return err
	}
	got, err := f.visit(browser, server+1, http.MethodGet, "/user")
	if err == nil && got != user {
		err = fmt.Errorf("after a login, the user is %q, want %q", got, user)
	}
	return err
}
