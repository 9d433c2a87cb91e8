//go:build e2e && linux

package bench

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/alexedwards/scs/redisstore"
	"github.com/alexedwards/scs/v2"
	"github.com/gomodule/redigo/redis"

	"klatch"
	"klatch/server"
	"klatch/session"
	_ "klatch/store/embedded"
	_ "klatch/store/postgres"
)

// TestMain lets the test binary double as the web application of the session benchmarks, and as etcd.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "serve":
		serveWithKlatch(os.Args[2:])
	case len(os.Args) == 4 && os.Args[1] == "scs":
		serveWithSCS(os.Args[2], os.Args[3])
	case len(os.Args) == 4 && os.Args[1] == "etcd":
		serveEtcd(os.Args[2], os.Args[3])
	case len(os.Args) == 3 && os.Args[1] == "bare":
		serveBare(os.Args[2])
	default:
		m.Run()
	}
}

// application returns the two routes of test/redis/apps that the benchmarks use. /count?name=N&work=MS increments a
// value of the session after some processing time, and /look?name=N prints it.
func application(get func(*http.Request, string) int, set func(*http.Request, string, int) error) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/count", func(w http.ResponseWriter, r *http.Request) {
		name := r.FormValue("name")
		count := get(r, name)
		work, _ := strconv.Atoi(r.FormValue("work")) // 0 if absent
		time.Sleep(time.Duration(work) * time.Millisecond)
		if err := set(r, name, count+1); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("/look", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, get(r, r.FormValue("name")))
	})
	return mux
}

// serveWithKlatch takes the flags of klatch serve as pairs of arguments, and runs the application at --app.
func serveWithKlatch(flags []string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	settings := map[string]string{"secret-file": os.Getenv("KLATCH_SECRET_FILE")}
	for pair := range slices.Chunk(flags, 2) {
		settings[strings.TrimPrefix(pair[0], "--")] = pair[1]
	}
	settings["store.url"] = settings["store"]
	delete(settings, "store")
	address := settings["app"]
	delete(settings, "app")
	node, err := klatch.Open(klatch.Config{
		Application: "default", Settings: settings, Servers: server.New(server.Options{}),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	get := func(r *http.Request, name string) int { return session.From(r).Int(name) }
	set := func(r *http.Request, name string, value int) error { return session.From(r).Set(name, value) }
	go func() { log.Fatal(http.ListenAndServe(address, node.Middleware(application(get, set)))) }()
	<-ctx.Done()
}

func serveWithSCS(address, redisAddress string) {
	sessions := scs.New()
	sessions.Store = redisstore.New(&redis.Pool{
		MaxIdle: 32,
		Dial:    func() (redis.Conn, error) { return redis.Dial("tcp", redisAddress) },
	})
	get := func(r *http.Request, name string) int { return sessions.GetInt(r.Context(), name) }
	set := func(r *http.Request, name string, value int) error {
		sessions.Put(r.Context(), name, value)
		return nil
	}
	log.Fatal(http.ListenAndServe(address, sessions.LoadAndSave(application(get, set))))
}
