package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// stores has the flags that select each store. The directory of the same name is archived in NAME.tar.gz.
var stores = map[string][]string{
	"sqlite":    {"--store", "sqlite:sqlite/klatch.db"},
	"encrypted": {"--store", "sqlite:encrypted/klatch.db", "--store.key-file", "encrypted/store.key"},
	"cluster":   {"--store", "cluster:cluster"},
}

// archives names all stores of a release, and its backup.
var archives = []string{"sqlite", "encrypted", "cluster", "postgres", "couchbase", "etcd", "backup"}

// contents describes the data in a release's stores and backup. It is saved with them, so that later releases can put
// more into theirs.
type contents struct {
	Kinds     []string // of record, as klatch store stat names them
	Exchanges []exchange
	Epochs    map[string]int // of the last purge, by store
}

// exchange is a request, and texts that its response must contain.
type exchange struct {
	Request string            // "METHOD PATH" for the HTTP API, or a Redis command
	Header  map[string]string `json:",omitempty"`
	Body    string            `json:",omitempty"`
	Want    []string
}

// TestStoresOfReleasesOpen starts a node on each store of each release, and on a store that is restored from the
// release's backup.
func TestStoresOfReleasesOpen(t *testing.T) {
	testkit.Integration(t)
	klatch := filepath.Join(t.TempDir(), "klatch")
	run(t, root, "go", "build", "-ldflags=-s -w", "-o", klatch, "./cmd/klatch")
	run(t, "../couchbase", "go", "build", "-o", root+"/bin/cbserver", "./cmd/cbserver")
	forEachRelease(t, func(t *testing.T, dir string) { writeStores(t, klatch, dir) }, func(t *testing.T, dir string) {
		var want contents
		check(t, json.Unmarshal([]byte(read(t, dir, "contents.json")), &want))
		for _, name := range archives {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				n := &node{t: t, klatch: klatch, dir: t.TempDir(), store: stores[name]}
				run(t, n.dir, "tar", "-xzf", filepath.Join(dir, name+".tar.gz"))
				if start := servers[name]; start != nil {
					s := start(t)
					s.load(filepath.Join(n.dir, name, "dump"))
					n.store = s.flags(t)
				} else if name == "backup" {
					n.store = stores["sqlite"]
					n.command("store", "restore", "backup/klatch.backup")
				}
				n.start()
				if name == "cluster" { // commands find the node through this file
					testkit.WaitFor(t, time.Minute, "the node's new address in cluster/members", func() bool {
						return strings.Contains(read(t, n.dir, "cluster/members"), n.Gossip)
					})
				}
				n.command("store", "check")
				kinds := n.kinds()
				if name == "couchbase" { // the driver hides the records of its own transactions from listings
					kinds = append(kinds, "commit")
				}
				for _, kind := range want.Kinds {
					if !slices.Contains(kinds, kind) {
						t.Errorf("the store has records of the kinds %v, want also %s", kinds, kind)
					}
				}
				for _, e := range want.Exchanges {
					n.send(e)
				}
				if got, want := n.purge(), want.Epochs[name]+1; got != want {
					t.Errorf("the next purge has the epoch %d, want %d", got, want)
				}
				n.Stop()
			})
		}
	})
}

// node is a klatch serve process.
type node struct {
	t           *testing.T
	klatch, dir string
	store       []string // flags

	*testcluster.Node // set by start
}

// command runs a klatch command on the node's store.
func (n *node) command(args ...string) string {
	n.t.Helper()
	return run(n.t, n.dir, n.klatch, slices.Concat(args, n.store)...)
}

// start starts the node at new addresses, with the secret in its directory.
func (n *node) start() {
	n.t.Helper()
	n.Node = testcluster.New(n.t, 1)[0]
	n.Program = n.klatch
	n.Dir = n.dir
	n.SecretFile = ""
	n.Start(append([]string{"--join=", "--redis", n.Redis}, n.store...)...)
	n.WaitReady()
}

// kinds returns the kinds of record in the store.
func (n *node) kinds() (kinds []string) {
	n.t.Helper()
	var stat struct{ Groups []struct{ Kind string } }
	check(n.t, json.Unmarshal([]byte(n.command("store", "stat", "-o", "json")), &stat))
	for _, row := range stat.Groups {
		kinds = append(kinds, row.Kind)
	}
	return slices.Compact(slices.Sorted(slices.Values(kinds)))
}

// purge purges a tag and returns the epoch.
func (n *node) purge() int {
	n.t.Helper()
	_, body, _ := strings.Cut(n.send(exchange{Request: "POST /v1/purge", Body: `{"tags":["red"]}`, Want: ok()}), "\n")
	var purged struct {
		Epoch int `json:"epoch,string"`
	}
	check(n.t, json.Unmarshal([]byte(body), &purged))
	return purged.Epoch
}

// send performs an exchange, checks the response and returns it.
func (n *node) send(e exchange) string {
	n.t.Helper()
	request := n.redisCommand
	if strings.Contains(e.Request, " /") {
		request = n.request
	}
	response, err := request(e)
	check(n.t, err)
	for _, want := range e.Want {
		if !strings.Contains(response, want) {
			n.t.Errorf("%s %v = %s, want a response with %s", e.Request, e.Header, response, want)
		}
	}
	return response
}

// request returns the status line, the media type and the body of the response.
func (n *node) request(e exchange) (string, error) {
	method, path, _ := strings.Cut(e.Request, " ")
	address := n.API
	if strings.HasPrefix(path, "/v1/tenants") {
		address = n.Admin
	}
	r, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+address+path, strings.NewReader(e.Body))
	if err != nil {
		return "", err
	}
	r.Header.Set("Klatch-Client", "test")
	for name, value := range e.Header {
		r.Header.Set(name, value)
	}
	r.Host = e.Header["Host"]
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return fmt.Sprintf("%s %s\n%s", response.Status, response.Header.Get("Content-Type"), body), err
}

// redisCommand returns the reply in angle brackets, such as <3> or <[a b]>.
func (n *node) redisCommand(e exchange) (string, error) {
	conn, err := redis.Dial("tcp", n.Redis, redis.DialReadTimeout(time.Minute))
	if err != nil {
		return "", err
	}
	defer conn.Close()
	words := strings.Fields(e.Request)
	reply, err := conn.Do(words[0], redis.Args{}.AddFlat(words[1:])...)
	if number, ok := reply.(int64); ok {
		return fmt.Sprintf("<%d>", number), err
	}
	return fmt.Sprintf("<%s>", reply), err
}
