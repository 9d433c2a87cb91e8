package server

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch"
	"klatch/internal/server/access"
	"klatch/internal/server/browse"
	"klatch/internal/testkit"
	"klatch/session"
)

// topNode is a node with a Redis port.
type topNode struct {
	*klatch.Node
	t    *testing.T
	host *host
}

func openTopNode(t *testing.T, name, store string, join ...string) topNode {
	servers := New(Options{})
	node, err := klatch.Open(klatch.Config{
		Name: name, Store: store, Gossip: "127.0.0.1:0", Join: join, Servers: servers, Zap: zap.NewNop(),
		Settings: map[string]string{"redis": "127.0.0.1:0", "quota.documents": "1MiB"},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	testkit.WaitFor(t, time.Minute, name+" to be ready", node.Ready)
	return topNode{node, t, &servers.host}
}

// redis sends inline commands, one per line.
func (n topNode) redis(commands string) {
	c, err := net.Dial("tcp", n.host.Address("redis"))
	if err != nil {
		n.t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(c, commands)
	first := make([]byte, 1)
	_, _ = c.Read(first) // a pipelined QUIT would keep a single SET NX from waiting for its lock
	_, _ = io.WriteString(c, "QUIT\n")
	replies, err := io.ReadAll(io.MultiReader(bytes.NewReader(first), c))
	if err != nil || strings.Contains("\n"+string(replies), "\n-") {
		n.t.Fatalf("replies = %.300q, %v", replies, err)
	}
}

// admin sends a request to the admin listener, and expects a status.
func (n topNode) admin(status int, method, target, body string, header ...string) string {
	n.t.Helper()
	r := httptest.NewRequestWithContext(n.t.Context(), method, "http://localhost"+target, strings.NewReader(body))
	r.RemoteAddr = "127.0.0.1:1"
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	w := httptest.NewRecorder()
	if n.host.handler("admin").ServeHTTP(w, r); w.Code != status {
		n.t.Fatalf("%s %s = %d %.500s, want %d", method, target, w.Code, w.Body, status)
	}
	return w.Body.String()
}

// top waits for rankings that include a scan and the quotas.
func (n topNode) top(header ...string) (top browse.Top, text string) {
	testkit.WaitFor(n.t, time.Minute, "complete rankings", func() bool {
		top, text = browse.Top{}, n.admin(http.StatusOK, "GET", "/v1/top", "", header...)
		return json.Unmarshal([]byte(text), &top) == nil && !top.Scan.Pending && top.Scan.Error == "" &&
			len(top.Quotas) > 0
	})
	return top, text
}

func TestTopRanksTheWholeCluster(t *testing.T) {
	testkit.Integration(t)
	const cookie = "9f8a7c6e5d4b3a2f1e0d9c8b7a6f5e4"
	t.Chdir(t.TempDir())
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")

	before := openTopNode(t, "n0", store) // the others must find its data in the store
	before.redis(strings.Repeat("RPUSH queue "+strings.Repeat("x", 1000)+"\n", 300) + "SET small 1\n" +
		"SET " + cookie + ":cart " + strings.Repeat("x", 20_000) + "\n" +
		"SELECT 1\n" + strings.Repeat("APPEND flushed "+strings.Repeat("x", 50_000)+"\n", 10) + "FLUSHDB\n")
	before.admin(http.StatusCreated, "PUT", "/v1/documents/report", strings.Repeat("x", 100_000))
	before.admin(http.StatusOK, "PUT", "/v1/tenants", `{"tenants":[{"name":"shop","hosts":["shop.test"]}]}`)
	before.admin(http.StatusCreated, "PUT", "/v1/documents/price", strings.Repeat("x", 50_000), "Klatch-Tenant", "shop")
	if err := before.Close(); err != nil {
		t.Fatal(err)
	}

	n1 := openTopNode(t, "n1", store)
	n2 := openTopNode(t, "n2", store, n1.host.Bus.Members()[0].Address)
	created, _, err := n1.Sessions().Create(t.Context(), session.Draft{User: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	lease, lock := "/v1/sessions/"+created.ID()+"/lease", "PHPREDIS_SESSION:"+cookie+"_LOCK"
	n1.admin(http.StatusOK, "POST", lease, `{}`)
	n2.admin(http.StatusLocked, "POST", lease, `{"wait":"10ms"}`)
	n1.redis("SET " + lock + " web|1 NX EX 60\n")
	for _, n := range []topNode{n1, n2} {
		n.redis(strings.Repeat("GET small\n", 5000) + "SETNX " + lock + " web|3\n")
		n.redis("SET " + lock + " web|2 NX EX 60\n")
	}
	n1.redis("DEL " + lock + "\n")

	top, text := n2.top()
	var largest []string
	for _, r := range top.Largest[:4] {
		name, _, _ := strings.Cut(r.Name, "…")
		largest = append(largest, fmt.Sprint(r.Tenant, "/", r.Kind, "/", name, "/", r.Bytes/10_000))
	}
	want := []string{"default/key/queue/30", "default/document/report/10", "shop/document/price/5", "default/key//2"}
	if !slices.Equal(largest, want) {
		t.Errorf("largest = %q, want %q", largest, want)
	}
	if len(top.Hottest) == 0 || top.Hottest[0].Name != "small" {
		t.Errorf("hottest = %+v, want the key small first", top.Hottest)
	}
	if c := top.Contended; len(c) != 2 || !strings.HasPrefix(c[0].Name, "PHPREDIS_SESSION:…") || c[0].Waits != 4 ||
		c[1].ID != created.ID() || c[1].Waits != 1 {
		t.Errorf("contended = %+v, want 4 waits for the PHP lock and 1 for the session", c)
	}

	page := n2.admin(http.StatusOK, "GET", "/top", "", "Accept", "text/html")
	table, _, _ := strings.Cut(page[strings.Index(page, `id="largest"`):], "</table>")
	links := regexp.MustCompile(`href="([^"]+)"`).FindAllStringSubmatch(table, -1)
	if len(links) != len(top.Largest) {
		t.Errorf("the page has %d links to large records, want %d", len(links), len(top.Largest))
	}
	for _, link := range links {
		n1.admin(http.StatusOK, "GET", html.UnescapeString(link[1]), "", "Accept", "text/html")
	}
	if strings.Contains(text+page, cookie[:12]) {
		t.Errorf("a cookie is shown in %s%s", text, page)
	}

	token, line, err := access.NewToken("shop", "admin:shop")
	if err != nil {
		t.Fatal(err)
	}
	tokens, err := access.ParseTokens([]byte(line))
	if err != nil || n2.host.guard.SetTokens(tokens) != nil {
		t.Fatal("cannot install the token: ", err)
	}
	for _, other := range []string{"", "default", "unknown"} {
		n2.admin(http.StatusForbidden, "GET", "/v1/top", "", "Authorization", "Bearer "+token, "Klatch-Tenant", other)
	}
	top, text = n2.top("Authorization", "Bearer "+token, "Klatch-Tenant", "shop")
	if q := top.Quotas[0]; len(top.Largest) != 1 || strings.Contains(text, "default") || q.Bytes/10_000 != 5 {
		t.Errorf("rankings of shop = %s, want only its document, and its usage", text)
	}
}

func TestTopHidesASecretThatWasSentAsAnID(t *testing.T) {
	n := openTopNode(t, "n1", "sqlite:"+filepath.Join(t.TempDir(), "klatch.db"))
	created, cookie, err := n.Sessions().Create(t.Context(), session.Draft{})
	if err != nil {
		t.Fatal(err)
	}
	secret, _, _ := strings.Cut(cookie, "~")
	for range 10 {
		n.admin(http.StatusOK, "GET", "/v1/sessions/"+created.ID(), "")
		n.admin(http.StatusNotFound, "GET", "/v1/sessions/"+secret, "")
	}
	text := n.admin(http.StatusOK, "GET", "/v1/top", "")
	_, hottest, _ := strings.Cut(text, `"hottest"`)
	if strings.Contains(text, secret) || !strings.Contains(hottest, created.ID()) ||
		!strings.Contains(hottest, "ended or unknown") {
		t.Errorf("rankings = %s, want the session %s and an unknown one without its ID", text, created.ID())
	}
}
