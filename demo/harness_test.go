package demo

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"klatch/internal/testkit"
)

// maxWait bounds every wait. It is generous because test machines may be busy.
const maxWait = 30 * time.Second

// The test binary doubles as a node when its first argument is serve or demo, and as a demo when demoEnv is set.
// faultEnv has the form NAME=FAULT and injects a fault into the named node.
const (
	demoEnv  = "KLATCH_TEST_DEMO"
	faultEnv = "KLATCH_TEST_FAULT"
)

func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "serve":
		os.Exit(fakeNode(os.Args[2:]))
	case len(os.Args) > 2 && os.Args[1] == "demo":
		os.Exit(fakeNode(os.Args[3:]))
	case os.Getenv(demoEnv) != "":
		var opts Options
		err := json.Unmarshal([]byte(os.Getenv(demoEnv)), &opts)
		if err == nil {
			opts.Stdout = os.Stdout
			err = Run(context.Background(), opts)
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) { os.Exit(code) }))
}

// fakeNode accepts the flags of klatch serve and imitates a node.
func fakeNode(args []string) int {
	flags := flag.NewFlagSet("serve", flag.ExitOnError)
	name := flags.String("name", "", "")
	api := flags.String("http", "", "")
	admin := flags.String("admin", "", "")
	app := flags.String("app", "", "")
	gossip := flags.String("gossip", "", "")
	join := flags.String("join", "", "")
	flags.String("base-port", "", "")
	flags.String("redis", "", "")
	store := flags.String("store", "", "")
	mode := flags.String("session.mode", "", "")
	_ = flags.Parse(args) // never returns an error, because of flag.ExitOnError
	fault := ""
	if who, what, _ := strings.Cut(os.Getenv(faultEnv), "="); who == *name {
		fault = what
	}
	fmt.Printf("%s joins %s\nstore %q, mode %q\n", *name, *join, *store, *mode)

	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	if err := WatchParent(os.Getenv, func() { os.Exit(3) }); err != nil {
		fmt.Println(err)
		return 1
	}
	if fault == "dies" {
		fmt.Println("the disk is full")
		return 1
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" && (fault == "never ready" || fault == "still starting") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, *name)
	})
	for _, address := range []string{*app, *admin, *gossip, *api} { // the API is last, because it signals readiness
		socket, err := net.Listen("tcp", address)
		if err != nil {
			fmt.Println(err)
			return 1
		}
		go func() { _ = http.Serve(socket, handler) }() // runs until the process exits
	}
	<-ctx.Done()
	fmt.Printf("%s drains\n", *name)
	switch fault {
	case "hangs":
		select {}
	case "drains badly":
		fmt.Println("the store did not close")
		return 1
	}
	return 0
}

// printed captures a demo's output. It is safe to read while the demo runs.
type printed struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (o *printed) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *printed) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// running is an in-process demo.
type running struct {
	opts   Options
	stdout printed
	stderr printed
	stop   context.CancelFunc
	done   chan struct{} // closed when Run has returned
	err    error         // result of Run
}

// startRun runs a demo with fake nodes until the test ends.
func startRun(t *testing.T, opts Options) *running {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{stop: cancel, done: make(chan struct{})}
	opts.Stdout, opts.Stderr, opts.readyWait = &r.stdout, &r.stderr, readyWait
	if opts.BasePort == 0 {
		opts.BasePort = reserveBase(t)
	}
	if opts.Nodes == 0 {
		opts.Nodes = 2
	}
	r.opts = opts
	go func() {
		r.err = Run(ctx, opts)
		close(r.done)
	}()
	t.Cleanup(func() { cancel(); <-r.done })
	return r
}

// readyWait returns a short timeout only for a node with the "never ready" fault, and only once that node has logged
// something. This keeps tests independent of process startup time.
func readyWait(c *child) time.Duration {
	if os.Getenv(faultEnv) != c.info.Name+"=never ready" {
		return maxWait
	}
	for end := time.Now().Add(maxWait); !strings.Contains(c.logTail(), " joins") && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	return 100 * time.Millisecond
}

// startUp runs a demo and waits for its startup banner.
func startUp(t *testing.T, opts Options) *running {
	t.Helper()
	r := startRun(t, opts)
	testkit.Eventually(t, maxWait, func() error {
		select {
		case <-r.done:
			t.Fatalf("the demo has ended: %v", r.err)
		default:
		}
		if !strings.Contains(r.stdout.String(), "Ctrl-C") && !strings.Contains(r.stdout.String(), "}]}") {
			return fmt.Errorf("it has said only %q", r.stdout.String())
		}
		return nil
	})
	return r
}

// wait waits until Run has returned.
func (r *running) wait(t *testing.T) error {
	t.Helper()
	select {
	case <-r.done:
	case <-time.After(maxWait):
		t.Fatal("the demo does not end")
	}
	return r.err
}

func (r *running) client() Client { return Client{BasePort: r.opts.BasePort} }

func (r *running) url(offset int) string { return "http://" + loopback(r.opts.BasePort+offset) }

func (r *running) names(t *testing.T) string {
	t.Helper()
	nodes, err := r.client().Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return strings.Join(names, " ")
}

// expectFree checks that the ports of the demo and its first nodes are eventually released.
func expectFree(t *testing.T, basePort int) {
	t.Helper()
	testkit.Eventually(t, maxWait, func() error {
		sockets, err := bind(basePort)
		closeAll(sockets)
		for number := 1; number <= nodesPerTest; number++ {
			err = errors.Join(err, layoutOf(basePort, number).free())
		}
		return err
	})
}

const nodesPerTest = 5

// reserveBase reserves the ports of a demo with up to nodesPerTest nodes, and returns its base port.
func reserveBase(t *testing.T) int {
	t.Helper()
	return testkit.ReservePorts(t, PortCount(nodesPerTest))
}

func testContext(t *testing.T) (context.Context, context.CancelFunc) {
	return context.WithCancel(t.Context())
}

// firstLine returns the first line that a process prints.
func firstLine(t *testing.T, out interface{ Read([]byte) (int, error) }) string {
	t.Helper()
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("%q: %v", line, err)
	}
	return line
}
