package node

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/internal/access"
	"klatch/internal/secret"
)

// The tests in this file verify claims made in SECURITY.md.

// startForRedis starts a ready node with a Redis listener. Its log goes to found.
func startForRedis(t *testing.T, found *evidence, change func(*Config)) *Node {
	t.Helper()
	config := valid()
	config.Redis = "127.0.0.1:0"
	change(&config)
	encoder := zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig())
	n, err := Start(t.Context(), config, NewServers(), "test",
		zap.New(zapcore.NewCore(encoder, zapcore.AddSync(found.in("logs")), zap.DebugLevel)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.stop(t.Context()) })
	awaitState(t, n, "ready")
	return n
}

// redisReplies sends commands with one-line replies, and returns the first word of each reply.
func (n *Node) redisReplies(t *testing.T, commands ...string) string {
	t.Helper()
	conn, err := net.Dial("tcp", n.Address("redis"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute)) // fails only after Close
	var replies []string
	lines := bufio.NewReader(conn)
	for _, command := range commands {
		fmt.Fprintf(conn, "%s\r\n", command)
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatalf("%s: %v", command, err)
		}
		replies = append(replies, strings.Fields(line)[0])
	}
	return strings.Join(replies, " ")
}

func privateFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "private")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRedisKeysAppearOnlyInUnencryptedRecords(t *testing.T) {
	const cookie = "cookie0of0another0application"
	for _, encrypted := range []bool{false, true} {
		found := &evidence{all: map[string]*bytes.Buffer{}}
		n := startForRedis(t, found, func(c *Config) {
			if encrypted {
				c.StoreKeyFile = privateFile(t, secret.New().Encode())
			}
		})
		key := "PHPREDIS_SESSION:" + cookie
		if got, want := n.redisReplies(t, "SET "+key+" a", "HSET "+key+" b c"), "+OK -WRONGTYPE"; got != want {
			t.Fatalf("replies = %s, want %s", got, want)
		}
		found.add("metrics", []byte(n.send(t, "admin", "localhost", "GET", "/metrics", "").text))
		file := n.send(t, "admin", "localhost", "GET", "/v1/store/backup", "").text
		for text := range strings.Lines(file) {
			var line struct {
				Key   string
				Value []byte
			}
			if err := json.Unmarshal([]byte(text), &line); err != nil {
				t.Fatal(err)
			}
			found.add("record names", []byte(line.Key)) // gossip carries only the keys
			found.add("record values", line.Value)
		}
		found.mu.Lock()
		for where, text := range found.all {
			if got, want := strings.Contains(text.String(), cookie), where == "record values" &&
				!encrypted; got != want {
				t.Errorf("encrypted %v: the %s contain the cookie: %v, want %v", encrypted, where, got, want)
			}
		}
		for where, text := range map[string]string{"log": found.all["logs"].String(), "backup": file} {
			if got := strings.Contains(text, "not encrypted and contains Redis keys"); got == encrypted {
				t.Errorf("encrypted %v: the %s has the warning: %v, want %v", encrypted, where, got, !encrypted)
			}
		}
		found.mu.Unlock()
	}
}

func TestTokenScopesLimitRedisAndBackups(t *testing.T) {
	secrets, lines := map[string]string{}, ""
	for i, scope := range []string{"metrics", "read", "write", "admin", "write:shop", "admin:shop"} {
		token, line, err := access.NewToken(fmt.Sprint("t", i), scope)
		if err != nil {
			t.Fatal(err)
		}
		secrets[scope], lines = token, lines+line+"\n"
	}
	n := startForRedis(t, &evidence{all: map[string]*bytes.Buffer{}}, func(c *Config) {
		c.APITokens = privateFile(t, lines)
	})
	bearer := func(scope string) string { return "Authorization: Bearer " + secrets[scope] }
	got := n.send(t, "admin", "localhost", "PUT", "/v1/tenants/shop", `{"hosts":["shop.example"]}`, bearer("admin"))
	if got.status >= 300 {
		t.Fatalf("create a tenant = %d %s", got.status, got.text)
	}
	if got, want := n.redisReplies(t, "EXISTS a", "AUTH "+secrets["write"], "SET a 1"), "-NOAUTH +OK +OK"; got != want {
		t.Errorf("replies = %s, want %s", got, want)
	}
	for scope, want := range map[string]string{
		"metrics": "-WRONGPASS -NOAUTH", "read": "-WRONGPASS -NOAUTH", "write": "+OK :1", "admin": "+OK :1",
		"write:shop": "+OK :0", "admin:shop": "+OK :0",
	} {
		if got := n.redisReplies(t, "AUTH "+secrets[scope], "EXISTS a"); got != want {
			t.Errorf("replies for the scope %s = %s, want %s", scope, got, want)
		}
		got := n.send(t, "admin", "localhost", "GET", "/v1/store/backup", "", bearer(scope), "Klatch-Tenant: shop")
		if allowed := got.status == 200; allowed != (scope == "admin") {
			t.Errorf("backup with the scope %s = %d, want 200 only for admin", scope, got.status)
		}
	}
}
