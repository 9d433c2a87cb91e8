package redischeck

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"
)

// fakeRedis replies to the commands that Check may send, and fails the test on any other. Its scan never ends.
type fakeRedis struct {
	redis.Conn
	t       *testing.T
	info    string
	keys    []string // one page; each is a type and a size
	scans   int
	pending []any
}

func (f *fakeRedis) Send(command string, args ...any) error {
	reply, err := f.Do(command, args...)
	f.pending = append(f.pending, reply)
	return err
}

func (f *fakeRedis) Do(command string, args ...any) (reply any, err error) {
	switch command {
	case "":
		reply, f.pending = f.pending, nil
	case "INFO":
		reply = strings.ReplaceAll(f.info, " ", "\r\n")
	case "COMMAND":
		flag := map[bool]string{true: "admin", false: "write"}[args[1] == "psync"]
		reply = []any{[]any{args[1], int64(-1), []any{[]byte(flag)}}}
	case "SELECT":
	case "CONFIG":
		if args[0] != "GET" {
			f.t.Errorf("Check sent CONFIG %s, want only GET", args[0])
		}
		reply = []any{args[1], "xE"}
	case "SCAN":
		f.scans++
		var names []any
		for _, key := range f.keys {
			names = append(names, []byte(key))
		}
		reply = []any{[]byte("7"), names}
	case "TYPE":
		reply = strings.Fields(args[0].(string))[0]
	case "MEMORY":
		reply = []byte(strings.Fields(args[1].(string))[1])
	default:
		f.t.Errorf("Check sent %s, want only commands that read", command)
	}
	return reply, nil
}

func TestCheckFindsObstacles(t *testing.T) {
	const usual = "cmdstat_get:calls=9,usec=1 cmdstat_client|setname:calls=1 cmdstat_client:calls=1 " +
		"cmdstat_command|docs:calls=1 cmdstat_latency|latest:calls=1 cmdstat_psync:calls=1 " +
		"cmdstat_geoadd:calls=0,rejected_calls=1 db0:keys=9,expires=0 db1:keys=1,expires=0 "
	for _, c := range []struct{ info, key, want string }{
		{usual, "hash 50", ""},
		{usual, "none 0", ""},
		{usual + "cmdstat_xadd:calls=3,usec=1", "string 50", "unsupported command xadd (calls: 3)"},
		{usual + "cmdstat_object|freq:calls=3", "string 50", "unsupported command object|freq"},
		{usual, "stream 50", "unsupported type stream"},
		{usual, "string 20000000", "a string takes 20000000 bytes"},
		{usual + "db16:keys=1", "string 50", "database 16"},
		{usual + "redis_mode:cluster", "string 50", "Redis Cluster"},
		{usual + "role:slave", "string 50", "replica"},
		{"db0:keys=1", "string 50", "could not be checked"},
	} {
		server := &fakeRedis{t: t, info: c.info, keys: []string{c.key}}
		r, err := Check(server, 1000)
		if err != nil || len(r.Obstacles) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(r.Obstacles), c.want) {
			t.Errorf("Check() = %q, %v, want %q", r.Obstacles, err, c.want)
		}
		for _, want := range []string{"notify-keyspace-events xE", "databases [0 1]"} {
			if c.info == usual && !strings.Contains(fmt.Sprint(r.Notes), want) {
				t.Errorf("Check() has the notes %q, want %q", r.Notes, want)
			}
		}
		if server.scans != 1000/pageKeys {
			t.Errorf("Check() sent %d scans, want %d", server.scans, 1000/pageKeys)
		}
	}
}
