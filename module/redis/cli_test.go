package redis

import (
	"regexp"
	"testing"

	"github.com/gomodule/redigo/redis"

	"klatch"
	"klatch/internal/testkit/moduletest"
)

func TestRedisKeysAreListed(t *testing.T) {
	n := moduletest.Start(t, New(), klatch.Config{Settings: map[string]string{"redis.listen": "127.0.0.1:0"}})
	conn, err := redis.Dial("tcp", n.Address("redis"))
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
		got, err := n.Run(args...)
		if err != nil || !regexp.MustCompile(`^.*\n`+want+`\n$`).MatchString(got) {
			t.Errorf("klatch %q = %q, %v, want one row like %q", args, got, err, want)
		}
	}
}
