package main

import (
	"fmt"
	"net/http"
	"strings"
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

// mergedPrefix is the key prefix for which klatch merges concurrent updates. It is connect-redis's default.
const mergedPrefix = "sess:"

// serve runs the application on klatch or scs. For scs, at is the Redis port. For klatch, it is a |-separated list of
// the store URL, gossip address, seed addresses, secret file and, optionally, the node's Redis port.
func serve(kind, port, at string) error {
	mux := http.NewServeMux()
	if kind == "klatch" {
		parts := strings.Split(at, "|")
		config := klatch.Config{Store: parts[0], Gossip: parts[1], Settings: map[string]string{}}
		if parts[2] != "" {
			config.Join = strings.Split(parts[2], ",")
		}
		if parts[3] != "" {
			config.Settings["secret-file"] = parts[3]
		}
		if len(parts) > 4 {
			config.Servers = server.New(server.Options{})
			config.Settings["redis"], config.Settings["redis-sessions"] = "127.0.0.1:"+parts[4], mergedPrefix+"*=json"
		}
		node, err := klatch.Open(config)
		if err != nil {
			return err
		}
		defer node.Close()
		mux.HandleFunc("/set", func(w http.ResponseWriter, r *http.Request) {
			s := session.From(r)
			time.Sleep(thinking)
			if err := s.Set(r.FormValue("name"), "value"); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
		mux.HandleFunc("/save", func(w http.ResponseWriter, r *http.Request) {
			if err := session.From(r).Set(r.FormValue("name"), r.FormValue("value")); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
		mux.HandleFunc("/get", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, session.From(r).String(r.FormValue("name")))
		})
		mux.HandleFunc("/count", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, len(session.From(r).Keys()))
		})
		return http.ListenAndServe("127.0.0.1:"+port, node.Middleware(mux))
	}
	sessions := scs.New()
	sessions.Store = redisstore.New(&redis.Pool{
		MaxIdle: 32,
		Dial:    func() (redis.Conn, error) { return redis.Dial("tcp", "127.0.0.1:"+at) },
	})
	mux.HandleFunc("/set", func(_ http.ResponseWriter, r *http.Request) {
		time.Sleep(thinking)
		sessions.Put(r.Context(), r.FormValue("name"), "value")
	})
	mux.HandleFunc("/save", func(_ http.ResponseWriter, r *http.Request) {
		sessions.Put(r.Context(), r.FormValue("name"), r.FormValue("value"))
	})
	mux.HandleFunc("/get", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, sessions.GetString(r.Context(), r.FormValue("name")))
	})
	mux.HandleFunc("/count", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, len(sessions.Keys(r.Context())))
	})
	return http.ListenAndServe("127.0.0.1:"+port, sessions.LoadAndSave(mux))
}
