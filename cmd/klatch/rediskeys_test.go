package main

import (
	"log/slog"
	"regexp"
	"testing"

	"github.com/gomodule/redigo/redis"

	"klatch"
	"klatch/internal/testkit"
	"klatch/server"
)

func TestRedisKeysAreListed(t *testing.T) {
	servers, admin, port := server.New(server.Options{}), testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	node, err := klatch.Open(klatch.Config{
		Name: "n1", Store: "memory:", Servers: servers, Logger: slog.New(slog.DiscardHandler),
		Settings: map[string]string{"admin": admin, "redis.listen": port},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	conn, err := redis.Dial("tcp", port)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Do("MSET", "greeting", "hello", "sess:secret", "{}"); err != nil {
		t.Fatal(err)
	}

	for want, args := range map[string][]string{
		`greeting +0 +string +5 +-`:    {"redis", "keys", "--prefix", "gree", "--database", "0"},
		`sess:…\S{8} +0 +string +2 +-`: {"redis", "keys", "--prefix", "sess:", "--type", "string"},
	} {
		got, err := run(t, append(args, "--admin", admin)...)
		if err != nil || !regexp.MustCompile(`^.*\n`+want+`\n$`).MatchString(got) {
			t.Errorf("klatch %q = %q, %v, want one row like %q", args, got, err, want)
		}
	}
}
