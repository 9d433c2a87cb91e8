//go:build e2e

package applications

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
)

// The hosts of two tenants whose actions take no turns, so that a test can step through overlapping ones.
const (
	overlapHost = "overlap.test"
	strictHost  = "strict.test" // also rejects conflicting writes, and a user's second login
)

// javaOptions turns off the optimizing compiler, which does not pay off in a short run, and logs one line per record.
const javaOptions = "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmx256m " +
	"-Djava.util.logging.SimpleFormatter.format='%1$tT %4$s %3$s: %5$s%6$s%n'"

// site is a load balancer, two instances of an application, three nodes and PostgreSQL.
type site struct {
	application Application
	mode        string
	noTurns     bool   // its actions overlap, as they do after a turn has been lost
	observed    bool   // another server reads its sessions without the cookie of their last save
	advice      string // a printed setting for lock paths, which replaces that for /locked
	url         string
	servers     []*Server
	env         []string // of the servers
	network     *network // between the clients and the nodes
	nodes       testcluster.Cluster
	store       *pgtest.Server

	host    string       // if set, the Host header of the browsers
	gates   sync.Map     // from ID to *gate
	remotes sync.Map     // from ID to *remote
	users   atomic.Int64 // how many names newUser has returned
}

func startSite(t *testing.T, application Application, mode string) *site {
	s := &site{application: application, mode: mode}
	s.start(t, s.startStore(t))
	return s
}

// start starts everything but the store, which the settings select.
func (s *site) start(t *testing.T, settings map[string]string) {
	if s.embedsNodes() {
		settings["session.mode"] = s.mode
		settings["session.exclusive"] = "/locked/"
		settings["session.lock-wait"] = "15s" // as in the clients
		if s.observed {                       // each server has its own node, whose read could overtake an invalidation
			settings["near.confirm-writes"] = "true"
		}
	}
	if s.advice != "" {
		s.paste(settings)
	}
	if s.noTurns {
		settings["session.turns"] = "off"
	}
	token := s.startNodes(t, settings)
	s.network = startNetwork(t, s.nodes)

	s.env = append(s.env, s.startGates(t))
	if s.embedsNodes() {
		settings["secret-file"] = s.nodes[0].SecretFile
		settings["gossip"] = "127.0.0.1:0"
		settings["join"] = s.nodes[0].Gossip
		encoded, _ := json.Marshal(settings) // strings always encode
		s.env = append(s.env, "SETTINGS="+string(encoded))
	} else {
		file := filepath.Join(t.TempDir(), "app.token")
		check(t, os.WriteFile(file, []byte(token+"\n"), 0o600))
		s.env = append(s.env, "KLATCH_NODES="+s.network.urls(), "KLATCH_TOKEN_FILE="+file)
		s.env = append(s.env, "KLATCH_CA="+s.network.ca.File)
		s.env = append(s.env, "KLATCH_DISCOVERY=false") // the nodes' own addresses would bypass the network
		s.env = append(s.env, javaOptions)
	}
	s.servers, s.url = s.application.Start(t, s.mode, s.env...)
}

// startGates serves the gates and the remote handlers, and returns the environment variable that leads to them.
func (s *site) startGates(t *testing.T) string {
	mux := http.NewServeMux()
	mux.HandleFunc("/", s.serveGate)
	mux.HandleFunc("/remote/{id}", s.serveRemote)
	gates := httptest.NewServer(mux)
	t.Cleanup(gates.Close)
	return "GATE=" + gates.URL
}

// embedsNodes reports whether the application's instances are members of the cluster, rather than clients of its API.
func (s *site) embedsNodes() bool { return s.application.Name == Go.Name }

// startStore starts PostgreSQL, and returns the settings that select it.
func (s *site) startStore(t *testing.T) map[string]string {
	s.store = startPostgres(t)
	url, user, err := s.store.Database()
	check(t, err)
	return map[string]string{"store.url": url, "store.user": user}
}

func startPostgres(t *testing.T) *pgtest.Server {
	pgtest.Require(t)
	server, err := pgtest.Start()
	check(t, err)
	t.Cleanup(server.Close)
	return server
}

// createTokens returns a token for an application, and the file for --api-tokens. The operator's token goes to each
// node's Token, and to admin.token in the first node's directory.
func createTokens(t *testing.T, nodes testcluster.Cluster) (token, file string) {
	first := nodes[0]
	file = filepath.Join(first.Dir, "tokens")
	newToken := func(scope string) string {
		cmd := first.Command("token", "new", scope, "--scope", scope, "--append-to", file)
		return strings.TrimSpace(testcluster.Output(t, cmd))
	}
	admin := newToken("admin")
	check(t, os.WriteFile(filepath.Join(first.Dir, "admin.token"), []byte(admin), 0o600))
	for _, n := range nodes {
		n.Token = admin
	}
	return newToken("write"), file
}

// startNodes starts the cluster, and returns a token for the application.
func (s *site) startNodes(t *testing.T, settings map[string]string) (token string) {
	s.nodes = testcluster.New(t, 3)
	token, tokens := createTokens(t, s.nodes)
	var env []string
	for name, value := range settings {
		env = append(env, "KLATCH_"+strings.NewReplacer(".", "_", "-", "_").Replace(strings.ToUpper(name))+"="+value)
	}
	for _, n := range s.nodes {
		n.Env = env
		n.Start("--api-tokens", tokens)
	}
	s.nodes.WaitHealthy()
	s.klatch(t, "tenant", "add", "overlap", "--host", overlapHost, "--set", "session.turns=off")
	s.klatch(t, "tenant", "add", "strict", "--host", strictHost, "--set", "session.turns=off",
		"--set", "session.conflict=strict", "--set", "session.per-user=1", "--set", "session.over-limit=refuse")
	return token
}

// waitForRecovery waits until all servers save sessions.
func (s *site) waitForRecovery(t *testing.T) {
	t.Helper()
	for server := range s.servers {
		testcluster.Eventually(t, func() error {
			if p := s.browser(t).at(server).try("POST /app"); p.status != http.StatusCreated {
				return errors.New(p.summary)
			}
			return nil
		})
	}
}

// klatch runs a command as the operator.
func (s *site) klatch(t *testing.T, args ...string) {
	t.Helper()
	n := s.nodes[0]
	testcluster.Output(t, n.Command(append(args, "--admin", n.Admin, "--token-file", "admin.token")...))
}

// admin sends a request such as "GET /sessions" to the admin API or the console, and returns the response's body.
func (s *site) admin(t *testing.T, request, mediaType string) []byte {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.nodes[0].Admin+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Accept", mediaType)
	r.Header.Set("Authorization", "Bearer "+s.nodes[0].Token)
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	response, err := (&http.Client{Transport: transport}).Do(r) // the console redirects after a POST
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, error %v, want 200: %s", request, response.Status, err, body)
	}
	return body
}

// waitForSessions waits until klatch lists that many sessions of a user, and returns their IDs.
func (s *site) waitForSessions(t *testing.T, user string, want int) (ids []string) {
	t.Helper()
	var list struct{ Sessions []struct{ ID string } }
	testcluster.Eventually(t, func() error {
		err := json.Unmarshal(s.admin(t, "GET /v1/users/"+user+"/sessions", "application/json"), &list)
		if err == nil && len(list.Sessions) != want {
			return fmt.Errorf("user %s has %d sessions, want %d", user, len(list.Sessions), want)
		}
		return err
	})
	for _, session := range list.Sessions {
		ids = append(ids, session.ID)
	}
	return ids
}

// metrics returns the metrics of all nodes, including embedded ones.
func (s *site) metrics(t *testing.T) (metrics string) {
	t.Helper()
	for _, n := range s.nodes {
		metrics += n.Metrics()
	}
	if s.embedsNodes() {
		for _, server := range s.servers {
			body, err := testcluster.Get(server.Address, "/metrics", "")
			if err != nil {
				t.Fatal(err)
			}
			metrics += string(body)
		}
	}
	return metrics
}

// storeOperations returns how many operations on sessions and users all nodes have sent to the store.
func (s *site) storeOperations(t *testing.T) int {
	t.Helper()
	const name = "klatch_store_operations_total"
	metrics := s.metrics(t)
	sessions := testcluster.Metric(t, metrics, name, `kind="session"`)
	return int(sessions + testcluster.Metric(t, metrics, name, `kind="user"`))
}

func (s *site) useStrictTenant(t *testing.T) { s.useTenant(t, strictHost) }

// useTenant moves the application to the tenant of a host, until the test ends.
func (s *site) useTenant(t *testing.T, host string) {
	if s.embedsNodes() {
		s.host = host
		t.Cleanup(func() { s.host = "" })
		return
	}
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		r.Host = host
		node.ServeHTTP(w, r)
	})
}

// newUser returns the name of a user who has never logged in.
func (s *site) newUser() string {
	return fmt.Sprint(s.users.Add(1))
}

// check ends the test if there is an error.
func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
