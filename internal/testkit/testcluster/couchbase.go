package testcluster

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Couchbase is bin/cbserver, a simulated Couchbase cluster.
type Couchbase struct {
	URL       string   // for --store
	Addresses []string // the loopback addresses to which clients connect

	t       testing.TB
	control string // URL
}

// CouchbaseEnv returns the environment variables with which klatch logs in to a [Couchbase].
func CouchbaseEnv() []string {
	return []string{"KLATCH_STORE_USER=Administrator", "KLATCH_STORE_PASSWORD=password"}
}

// StartCouchbase runs a server with an empty bucket until the test ends.
func StartCouchbase(t testing.TB) *Couchbase {
	t.Helper()
	return StartCouchbaseCluster(t, 1, 0)
}

// StartCouchbaseCluster is like [StartCouchbase], with several servers and replicas.
func StartCouchbaseCluster(t testing.TB, servers, replicas int) *Couchbase {
	t.Helper()
	command := exec.Command(Binary(t, "cbserver"),
		"-servers", strconv.Itoa(servers), "-replicas", strconv.Itoa(replicas))
	output := Start(t, command).WaitLog(`(.+)\naddresses (.+)\ncontrol (.+)\n`)
	return &Couchbase{URL: output[1], Addresses: strings.Fields(output[2]), t: t, control: output[3]}
}

// Control sends a command, such as "freeze" or "crash 1". The documentation of cbserver lists them.
func (c *Couchbase) Control(command string) {
	c.t.Helper()
	response, err := client.Post(c.control, "text/plain", strings.NewReader(command))
	if err != nil {
		c.t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		c.t.Fatalf("cbserver: %s: %s", command, response.Status)
	}
}

// Requests returns the number of key-value requests that the servers have received.
func (c *Couchbase) Requests() int {
	c.t.Helper()
	body, err := Get(strings.TrimPrefix(c.control, "http://"), "/", "")
	if err != nil {
		c.t.Fatal(err)
	}
	count, err := strconv.Atoi(string(body))
	if err != nil {
		c.t.Fatal(err)
	}
	return count
}

// CouchbaseWrite is a write that the servers have delayed.
type CouchbaseWrite struct {
	Key              string
	Durable          bool
	Arrived, Applied time.Time
}

// Writes returns the first writes since the last command "delay-writes", in the order of their arrival.
func (c *Couchbase) Writes() (writes []CouchbaseWrite) {
	c.t.Helper()
	body, err := Get(strings.TrimPrefix(c.control, "http://"), "/writes", "")
	if err == nil {
		err = json.Unmarshal(body, &writes)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return writes
}
