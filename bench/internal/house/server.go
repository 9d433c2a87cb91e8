package house

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"

	"klatch"
	"klatch/demo/casino"
	"klatch/internal/loadgen"
	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

const (
	probeHeader = "Probe"
	stallsPath  = "/stalls"
)

// probe is what a server records about a request. It returns it in probeHeader.
type probe struct {
	Method, Client string
	AtServer       loadgen.Span
	Store          int64 // µs of AtServer that were spent reading the store
}

// Serve runs a casino server on a SQLite file, and accepts connections at address once its node is ready. It takes over
// the process, which exits on a signal or at the end of standard input, so that it never outlives the benchmark.
func Serve(file, address, gossip, seed string) error {
	signal.Reset() // the data is temporary, so there is no need for a graceful shutdown
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	s := &server{monitor: monitor{start: time.Now()}}
	inner, err := store.Parse("sqlite:" + file)
	if err != nil {
		return err
	}
	store.Register("measured", func(string) (store.Connector, error) {
		return connector{inner.(store.LocalConnector), s}, nil
	})
	node, err := klatch.Open(klatch.Config{
		Application: "default", Store: "measured:" + file, Gossip: gossip, Join: []string{seed},
	})
	if err != nil {
		return err
	}
	defer node.Close()
	s.casino = casino.New(node).Handler()
	for !node.Ready() {
		time.Sleep(5 * time.Millisecond)
	}
	s.workload().While(context.Background(), func() { err = http.ListenAndServe(address, s) })
	return err
}

// server serves and measures the casino's requests.
type server struct {
	monitor
	casino http.Handler
	reads  spanLog // of players, from the store
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == stallsPath {
		_ = json.NewEncoder(w).Encode(s.stalls()) // an error means that the client has gone
		return
	}
	query, response := r.URL.Query(), httptest.NewRecorder() // holds back the response until it has been measured
	span := loadgen.Span{From: s.now()}
	s.casino.ServeHTTP(response, r)
	span.To = s.now()
	p := probe{r.URL.Path[1:], query.Get("client"), span, span.Overlap(s.reads.since(span.From))}
	encoded, _ := json.Marshal(p) // cannot fail
	maps.Copy(w.Header(), response.Header())
	w.Header().Set(probeHeader, string(encoded))
	w.WriteHeader(response.Code)
	size, _ := strconv.Atoi(query.Get("reply"))
	fmt.Fprintf(w, "%-*s", size, response.Body) // JSON allows trailing spaces
}

// connector opens a measuredStore.
type connector struct {
	store.LocalConnector
	server *server
}

func (c connector) Open(ctx context.Context, options store.OpenOptions) (store.Conn, error) {
	conn, err := c.LocalConnector.Open(ctx, options)
	if err != nil {
		return nil, err
	}
	return measuredStore{conn.(*sqlite.Store), c.server}, nil
}

// measuredStore logs when the store is in use.
type measuredStore struct {
	*sqlite.Store
	*server
}

func (m measuredStore) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if strings.HasPrefix(key.ID, "casino/players/") {
		defer m.log(&m.reads, m.now())
	}
	return m.Store.Get(ctx, key)
}

func (m measuredStore) Put(ctx context.Context, key proto.Key, value []byte, o store.PutOptions) (store.CAS, error) {
	defer m.log(&m.saves, m.now())
	return m.Store.Put(ctx, key, value, o)
}

func (m measuredStore) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	defer m.log(&m.saves, m.now())
	return m.Store.Transact(ctx, changes)
}

func (m measuredStore) log(l *spanLog, start int64) { l.add(start, m.now()) }
