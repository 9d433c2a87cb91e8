package testcluster

import (
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// Couchbase is bin/cbserver, which speaks Couchbase's protocol and can inject faults.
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
	port := func() string { return strconv.Itoa(testkit.ReservePorts(t, 1)) }
	kv, mgmt := port(), port()
	server := Start(t, exec.Command(Binary(t, "cbserver"), "-kv", kv, "-mgmt", mgmt, "-admin", port()))
	urls := server.WaitLog(`(.+)\nadmin (.+)\n`)
	return &Couchbase{URL: urls[1], Addresses: []string{"127.0.0.1:" + kv, "127.0.0.1:" + mgmt}, t: t, control: urls[2]}
}

// Control sends a command, such as freeze or stop, to the server.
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
