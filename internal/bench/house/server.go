package house

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"klatch"
	"klatch/internal/demo/casino"
	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

// probe is what a server notes of a request. A reply has it in the header probeHeader.
type probe struct {
	Method string `json:"method"`
	Client string `json:"client"`
	In     int64  `json:"in"`    // when the server got the request, in µs since the server began
	Out    int64  `json:"out"`   // when it had the reply
	Store  int64  `json:"store"` // µs between these times in which the server read the store
}

const probeHeader = "Probe"

// Serve runs a server of the casino until its standard input ends, so that it never outlives the load tool. The arguments are the file of
// the store, the gossip address of this server, and the gossip address of the other server. When the server is ready, it prints its HTTP address.
func Serve(arguments []string) error {
	if len(arguments) != 3 {
		return fmt.Errorf("a server needs a file and two addresses, not %q", arguments)
	}
	go func() { // ends with the process
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	s := &server{watcher: watcher{began: time.Now()}}
	store.Register("measured", s.parseStore)
	node, err := klatch.Open(klatch.Config{
		Store: "measured:" + arguments[0], Gossip: arguments[1], Join: arguments[1:], Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	defer node.Close()
	s.casino = casino.New(node).Handler()
	for !node.Ready() {
		time.Sleep(5 * time.Millisecond)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go s.watch(context.Background()) // ends with the process
	fmt.Println(listener.Addr())
	return http.Serve(listener, s)
}

// server answers the requests of the casino, and measures them.
type server struct {
	watcher
	casino http.Handler
	reads  spanLog // reads of players from the store
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/disturbances" {
		_ = json.NewEncoder(w).Encode(s.disturbances()) // an error means that the client has gone
		return
	}
	query := r.URL.Query()
	reply := reply{header: w.Header(), status: http.StatusOK}
	took := span{From: s.now()}
	s.casino.ServeHTTP(&reply, r)
	took.To = s.now()
	noted, _ := json.Marshal(probe{r.URL.Path[1:], query.Get("client"), took.From, took.To, s.reads.during(took)}) // cannot fail
	w.Header().Set(probeHeader, string(noted))
	if least, _ := strconv.Atoi(query.Get("reply")); reply.body.Len() < least {
		reply.body.WriteString(strings.Repeat(" ", least-reply.body.Len())) // JSON may end with spaces
	}
	w.WriteHeader(reply.status)
	_, _ = reply.body.WriteTo(w)
}

// reply keeps a reply until the server has measured it.
type reply struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (r *reply) Header() http.Header            { return r.header }
func (r *reply) WriteHeader(status int)         { r.status = status }
func (r *reply) Write(part []byte) (int, error) { return r.body.Write(part) }

// parseStore reads the URL of a store that notes when it is used.
func (s *server) parseStore(url string) (store.Connector, error) {
	inner, err := store.Parse("sqlite:" + strings.TrimPrefix(url, "measured:"))
	if err != nil {
		return nil, err
	}
	return connector{inner.(store.LocalConnector), s}, nil
}

type connector struct {
	store.LocalConnector
	server *server
}

func (c connector) Open(ctx context.Context, options store.OpenOptions) (store.Conn, error) {
	opened, err := c.LocalConnector.Open(ctx, options)
	if err != nil {
		return nil, err
	}
	return &measuredStore{opened.(*sqlite.Store), c.server}, nil
}

type measuredStore struct {
	*sqlite.Store
	server *server
}

func (m *measuredStore) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if strings.HasPrefix(key.ID, "casino/players/") {
		defer m.server.note(&m.server.reads, m.server.now())
	}
	return m.Store.Get(ctx, key)
}

func (m *measuredStore) Put(ctx context.Context, key proto.Key, value []byte, options store.PutOptions) (store.CAS, error) {
	defer m.server.note(&m.server.save, m.server.now())
	return m.Store.Put(ctx, key, value, options)
}

func (m *measuredStore) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	defer m.server.note(&m.server.save, m.server.now())
	return m.Store.Transact(ctx, changes)
}

func (s *server) note(log *spanLog, began int64) { log.add(span{began, s.now()}) }
