//go:build unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/gin-gonic/gin"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
)

const maxWait = time.Minute

// TestMain turns the test binary into the shop if it is started as an instance.
func TestMain(m *testing.M) {
	if os.Getenv("SHOP_INSTANCE") != "" {
		main()
		return
	}
	gin.SetMode(gin.TestMode)
	m.Run()
}

// Three identical instances behind HAProxy share only a database URL. One is killed and all are redeployed, while
// visitors fill their carts and an administrator raises a price.
func TestClusterSurvivesKillAndRedeployment(t *testing.T) {
	testkit.Integration(t)
	url := startPostgres(t)
	instances := make([]*instance, 3)
	for i := range instances {
		instances[i] = &instance{t: t, url: url, address: testkit.ReserveAddress(t)}
		instances[i].start()
	}
	for _, in := range instances {
		in.awaitReady()
	}
	l := startLoad(t, startHAProxy(t, instances))
	l.awaitProgress()

	instances[0].process.Kill()
	l.awaitProgress()
	instances[0].start()
	instances[0].awaitReady()
	l.awaitProgress()
	failedByKill := l.failed.Load()

	for _, in := range instances {
		in.process.Stop()
		in.start()
		in.awaitReady()
		l.awaitProgress()
	}
	l.stop()
	if failed := l.failed.Load() - failedByKill; failed > 0 {
		t.Errorf("%d requests failed during the redeployment, want 0", failed)
	}
	t.Logf("%d items added, %d pages checked, %d price changes; %d requests failed because of the kill",
		l.added.Load(), l.pages.Load(), l.changes.Load(), failedByKill)

	testLogoutClosesSocket(t, instances[0].address, instances[1].address)
}

func testLogoutClosesSocket(t *testing.T, socketAddress, logoutAddress string) {
	ctx, cancel := context.WithTimeout(t.Context(), maxWait)
	defer cancel()
	bob := newVisitor(t, logoutAddress)
	bob.login(t, "bob")
	socket, _, err := websocket.Dial(ctx, "ws://"+socketAddress+"/live", &websocket.DialOptions{HTTPClient: bob.client})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.CloseNow()
	if _, prices, err := socket.Read(ctx); err != nil || !strings.Contains(string(prices), "Tea") {
		t.Fatalf("first message = %q, %v, want the prices", prices, err)
	}
	if err := bob.post("/logout", ""); err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, _, err = socket.Read(ctx)
	}
	if websocket.CloseStatus(err) != websocket.StatusPolicyViolation {
		t.Errorf("after a logout on another instance: got %v, want close status 1008", err)
	}
}

// load is the traffic of several shoppers and one administrator.
type load struct {
	t    *testing.T
	stop func()

	price                         atomic.Int64 // the last acknowledged price of tea; it only rises
	added, pages, changes, failed atomic.Int64
}

func startLoad(t *testing.T, address string) *load {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	l := &load{t: t, stop: func() {
		cancel()
		running.Wait()
	}}
	t.Cleanup(l.stop)
	repeat := func(step func() error) {
		running.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				if err := step(); err != nil {
					t.Log(err)
					l.failed.Add(1)
				}
			}
		})
	}

	ann, cents := newVisitor(t, address), int64(250)
	ann.login(t, "ann")
	repeat(func() error {
		cents++
		err := ann.post("/price", fmt.Sprintf("product=Tea&cents=%d", cents))
		if err == nil {
			l.price.Store(cents)
			l.changes.Add(1)
		}
		return err
	})
	for range 6 {
		repeat(l.shopper(newVisitor(t, address)))
	}
	return l
}

// shopper returns a function that adds an item to the visitor's cart, and then checks the cart and the price.
func (l *load) shopper(v visitor) func() error {
	var sent, acknowledged int
	return func() error {
		sent++
		if err := v.post("/cart", "product=Tea"); err != nil {
			return err
		}
		acknowledged++
		l.added.Add(1)
		price := l.price.Load()
		p, err := v.home()
		if err != nil {
			return err
		}
		if got := p.Cart["Tea"]; got < acknowledged || got > sent {
			l.t.Errorf("the cart has %d items, want %d to %d", got, acknowledged, sent)
		}
		if got := int64(p.Products[1].Cents); got < price {
			l.t.Errorf("tea costs %d cents after the change to %d was acknowledged", got, price)
		}
		l.pages.Add(1)
		return nil
	}
}

// awaitProgress waits until all kinds of request have succeeded a number of times.
func (l *load) awaitProgress() {
	l.t.Helper()
	pages, changes := l.pages.Load(), l.changes.Load()
	testkit.WaitFor(l.t, maxWait, "100 more pages and 10 more price changes", func() bool {
		return l.pages.Load() >= pages+100 && l.changes.Load() >= changes+10
	})
}

type visitor struct {
	site   string
	client *http.Client
}

func newVisitor(t *testing.T, address string) visitor {
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return visitor{"http://" + address, &http.Client{
		Jar: jar, Timeout: maxWait, Transport: &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

func (v visitor) login(t *testing.T, user string) {
	t.Helper()
	if err := v.post("/login", "password=correct+horse&user="+user); err != nil {
		t.Fatal(err)
	}
}

func (v visitor) post(path, fields string) error {
	_, err := v.send(http.MethodPost, path, fields, http.StatusSeeOther)
	return err
}

func (v visitor) home() (p page, err error) {
	body, err := v.send(http.MethodGet, "/", "", http.StatusOK)
	if err == nil {
		err = json.Unmarshal(body, &p)
	}
	return p, err
}

func (v visitor) send(method, path, fields string, wantStatus int) ([]byte, error) {
	request, err := http.NewRequest(method, v.site+path, strings.NewReader(fields))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/json")
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := v.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != wantStatus {
		return nil, fmt.Errorf("%s %s = %s, want %d", method, path, response.Status, wantStatus)
	}
	return io.ReadAll(response.Body)
}

// instance is a shop process. Each start gets an empty working directory, as in a new container.
type instance struct {
	t            *testing.T
	url, address string
	process      *testcluster.Process
}

func (in *instance) start() {
	in.t.Helper()
	binary, err := os.Executable()
	if err != nil {
		in.t.Fatal(err)
	}
	command := exec.Command(binary)
	command.Dir = in.t.TempDir()
	command.Env = append(os.Environ(), "SHOP_INSTANCE=1", "DATABASE_URL="+in.url, "LISTEN="+in.address)
	in.process = testcluster.Start(in.t, command)
}

func (in *instance) awaitReady() {
	in.t.Helper()
	awaitReady(in.t, in.address)
}

func awaitReady(t *testing.T, address string) {
	t.Helper()
	testkit.Eventually(t, maxWait, func() error {
		_, err := newVisitor(t, address).send(http.MethodGet, "/readyz", "", http.StatusOK)
		return err
	})
}

func startPostgres(t *testing.T) (url string) {
	t.Helper()
	pgtest.Require(t)
	server, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	url, owner, err := server.Database()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(url, "//", "//"+owner+"@", 1)
}

func startHAProxy(t *testing.T, instances []*instance) (address string) {
	t.Helper()
	haproxy := testkit.Program(t, "haproxy", "/usr/sbin")
	address = testkit.ReserveAddress(t)
	config := `
defaults
	mode http
	timeout connect 5s
	timeout client 1m
	timeout server 1m
	timeout check 5s
	option redispatch 1
	option http-server-close
listen shop
	balance roundrobin
	option httpchk GET /readyz
	bind ` + address + "\n"
	for i, in := range instances {
		config += fmt.Sprintf("\tserver shop%d %s check inter 200ms fall 1 rise 1\n", i, in.address)
	}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	testcluster.Start(t, exec.Command(haproxy, "-db", "-f", file))
	awaitReady(t, address)
	return address
}
