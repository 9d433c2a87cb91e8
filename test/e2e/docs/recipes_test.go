//go:build e2e && linux

package docs

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/testkit"
)

// What docs/modules/redis.md promises for the cache recipes.
const (
	cacheLimit        = 512 << 10 // bytes
	fillRate          = 100       // values per second
	maxFailover       = 5 * time.Second
	maxSilentFailover = 15 * time.Second
)

// instances are the addresses of a recipe's application.
var instances = [2]string{"127.0.0.1:8080", "127.0.0.1:8081"}

// redisSessions are keys with the default names of connect-redis, Spring Session and Django.
var redisSessions = []string{"sess:a", "spring:session:sessions:a", ":1:django.contrib.sessions.cachea"}

// recipe is a quick start's application with a cache. It makes a new report for each miss of GET /reports/NAME. DELETE
// evicts one report, or all.
type recipe struct {
	*page
	nodes *page
}

// addCache replaces a quick start's node with the three of the guide, and stops its application.
func (p *page) addCache() recipe {
	p.stop()
	nodes := open(p.T, "docs/modules/redis.md")
	nodes.blocks = nodes.section("A shared cache")
	nodes.wantContains(nodes.text, fmt.Sprint(cacheLimit>>10, " KiB"), fmt.Sprint(fillRate, " values per second"))
	nodes.run(nodes.replace(nodes.next("sh"), "64MiB", strconv.Itoa(cacheLimit)))
	return recipe{p, nodes}
}

// verify runs the recipe's last block, starts the second instance with a command, and checks the guide's promises.
func (r recipe) verify(second string) {
	got := r.run(r.next("sh"))
	if got[0] != got[1] || got[1] == got[3] {
		r.Errorf("the commands printed %q, want the same report twice, and a new one after DELETE", got)
	}
	r.address = instances[1]
	r.serve(second)
	r.visit(1)
	for _, key := range redisSessions {
		r.redis("SET " + key + " ann EX 3600")
	}

	for range 50 {
		check(r.T, evictAcross("tea"))
	}
	r.fill()
	r.clear()
	r.visit(2)
	// The oldest node is the master. So this kills one that is not, and then each while it is.
	for _, node := range []int{2, 0, 1, 2} {
		r.failOver(r.nodes.servers[node], maxFailover)
	}
	// The first node is the master again. Now its clients get no sign of its end.
	r.sh("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; " +
		"add rule ip t c tcp sport 6381 drop; add rule ip t c tcp dport 6381 drop'")
	r.failOver(r.nodes.servers[0], maxSilentFailover)
	r.sh("nft delete table ip t")

	r.visit(3)
	for _, key := range redisSessions {
		if got := r.redis("GET " + key); got != "ann" {
			r.Errorf("GET %s = %q, want ann", key, got)
		}
	}
}

// redis returns the first node's reply to the arguments of redis-cli.
func (r recipe) redis(args string) string {
	return strings.TrimSpace(r.sh("redis-cli -e -p 6381 " + args))
}

// report sends a request for /reports/NAME, or for /reports if name is empty, and returns the body.
func report(method, instance, name string) (string, error) {
	request, err := http.NewRequest(method, strings.TrimSuffix("http://"+instance+"/reports/"+name, "/"), nil)
	if err != nil {
		return "", err
	}
	request.Close = true // or net/http might hide a failure by retrying
	response, err := (&http.Client{Timeout: maxSilentFailover}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return "", fmt.Errorf("%s %.60s = %s: %.400s", method, request.URL, response.Status, body)
	}
	return string(body), err
}

var errWrongReport = errors.New("wrong report")

// evictAcross checks, in both directions at once, that an instance sees what the other has cached and evicted.
func evictAcross(name string) error {
	var errs [2]error
	var both sync.WaitGroup
	for i, reader := range instances {
		both.Go(func() {
			name, other := fmt.Sprint(name, i), instances[1-i]
			send := func(method, instance string) (body string) {
				if errs[i] == nil {
					body, errs[i] = report(method, instance, name)
				}
				return body
			}
			old := send(http.MethodGet, reader)
			send(http.MethodDelete, other)
			fresh := send(http.MethodGet, reader)
			shared := send(http.MethodGet, other)
			if errs[i] == nil && (fresh == old || shared != fresh) {
				errs[i] = fmt.Errorf("%w: after evicting %q, got %q and %q, want the same new one",
					errWrongReport, old, fresh, shared)
			}
		})
	}
	both.Wait()
	return errors.Join(errs[:]...)
}

// fill writes twice the limit. It sends on schedule, however long the responses take.
func (r recipe) fill() {
	const (
		nameBytes  = 220               // Django warns about keys of more than 250
		entryBytes = 128 + 2*nameBytes // at least: both the key and the report contain the name
		count      = 2*cacheLimit/entryBytes + 1
	)
	// A visitor chooses the name, and must not be able to make a protected key with it.
	for _, prefix := range []string{"sess:", "spring:session:", "django.contrib.sessions.", "lock:"} {
		_, err := report(http.MethodGet, instances[0], prefix+"forged")
		check(r.T, err)
	}
	var requests sync.WaitGroup
	var failed atomic.Int64
	began := time.Now()
	for i := range count {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / fillRate)))
		requests.Go(func() {
			_, err := report(http.MethodGet, instances[i%2], fmt.Sprintf("%0*d", nameBytes, i))
			if err != nil && failed.Add(1) == 1 {
				r.Errorf("value %d: %v", i, err)
			}
		})
	}
	requests.Wait()
	r.Logf("wrote %d values in %v, with %d errors", count, time.Since(began), failed.Load())
	keys := strings.Fields(r.redis("-n 1 --scan"))
	if len(keys) < count/4 || len(keys) > count/2 {
		r.Errorf("database 1 has %d keys, want %d to %d", len(keys), count/4, count/2)
	}
	// A library may swallow errors, but a full cache that does not evict would still have its oldest key.
	if strings.Contains(strings.Join(keys, " "), strings.Repeat("0", nameBytes)) {
		r.Error("the oldest value was not evicted")
	}
	for _, key := range keys {
		if strings.HasSuffix(key, "forged") {
			r.Errorf("%s was not evicted", key)
		}
	}
}

func (r recipe) clear() {
	_, err := report(http.MethodDelete, instances[0], "")
	check(r.T, err)
	if keys := strings.Fields(r.redis("-n 1 --scan")); len(keys) > 0 {
		r.Errorf("the cleared database 1 has %d keys, want none", len(keys))
	}
}

// failOver kills a node, waits until both instances work, and restarts the node.
func (r recipe) failOver(node server, limit time.Duration) {
	name := r.find(node.command, `--name (\S+)`)
	killed := time.Now()
	r.nodes.sh(fmt.Sprintf("kill -9 '%%?--name %s'", name))
	testkit.Eventually(r.T, 2*limit, func() error {
		err := evictAcross("tea")
		if errors.Is(err, errWrongReport) {
			r.Fatal(err)
		}
		return err
	})
	took := time.Since(killed)
	r.Logf("both instances worked %v after %s was killed", took, name)
	if took > limit {
		r.Errorf("failover took %v, want at most %v", took, limit)
	}
	r.nodes.start(node)
}
