//go:build e2e && linux

package docs

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
)

const (
	checkPage     = "docs/operations/troubleshooting.md"
	faultyExpress = "NODE_PATH=clients/node/node_modules node testdata/faulty.cjs"
	python        = "PYTHONPATH=clients/python bin/python/bin/python "
)

// openSection is like open, but keeps only the text and the blocks from heading to the next heading.
func openSection(t *testing.T, path, heading string) *page {
	p := open(t, path)
	p.text = p.find(p.text+"\n## ", `(?s)# `+regexp.QuoteMeta(heading)+`\n(.+?)\n##+ `)
	p.blocks = blocksOf(p.text)
	p.sh("export PATH=$PWD/bin:$PATH")
	p.sh(fmt.Sprintf("ln -s '%[1]s/clients' '%[1]s/test/e2e/docs/testdata' .", p.root))
	return p
}

// This test stays in the host's namespaces, in which PostgreSQL can run as an unprivileged user.
func TestMovingImportsFromOtherStores(t *testing.T) {
	t.Parallel()
	pgtest.Require(t)
	p := openSection(t, "docs/frameworks/express.md", "Other stores")
	node := testkit.ReserveAddress(t)
	p.serve("klatch serve --store memory: --admin= --gossip off --http " + node)

	mongod := testkit.Program(t, "mongod", p.root+"/bin/mongodb/bin")
	p.address = testkit.ReserveAddress(t)
	p.serve(fmt.Sprintf("mkdir mongo\n'%s' --dbpath mongo --logpath mongo.log --nounixsocket --port %s",
		mongod, testcluster.Port(p.address)))

	postgres, err := pgtest.Start()
	check(t, err)
	t.Cleanup(postgres.Close)
	url, user, err := postgres.Database()
	check(t, err)

	// The time zone differs from the database's, because the column of connect-pg-simple has none.
	p.sh("export TZ=Pacific/Kiritimati NODE_PATH=bin/old-stores/node_modules KLATCH_NODES=http://" + node)
	for _, old := range []struct{ name, location string }{
		{"connect-mongo", "mongodb://" + p.address + "/shop"},
		{"connect-pg-simple", url + "&user=" + user},
		{"session-file-store", "sessions"},
	} {
		p.write("recipe.js", p.next("js"))
		p.sh(fmt.Sprintf(`node testdata/import.cjs %s '%s' "$(cat recipe.js)"`, old.name, old.location))
	}
}

func TestMovingWithoutUsersIsLogged(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := openSection(t, checkPage, "Is it working?")
	p.serve("klatch serve --store memory:")
	p.serve("FAULT=unknown-user PORT=8080 " + faultyExpress)
	p.sh("curl -fsS 'http://127.0.0.1:8080/login?[1-1000]'")
	testkit.WaitFor(t, maxWait, "the node's warning", func() bool {
		return strings.Contains(p.shell.Log(), "has seen none with a user")
	})
}

func TestMovingCheckFindsFaultsInExpress(t *testing.T) {
	testCheck(t, faultyExpress)
}

func TestMovingCheckFindsFaultsInDjango(t *testing.T) {
	testCheck(t, python+"testdata/faulty.py")
}

func TestMovingCheckFindsFaultsInFlask(t *testing.T) {
	testCheck(t, python+"testdata/faulty_flask.py")
}

func TestMovingCheckFindsFaultsInFastAPI(t *testing.T) {
	testCheck(t, python+"testdata/faulty_fastapi.py")
}

// testCheck follows the manual's check once for each fault of the application that command starts.
func testCheck(t *testing.T, command string) {
	if !isolated(t) {
		return
	}
	p := openSection(t, checkPage, "Is it working?")
	for fault, want := range map[string]string{
		"none":         "",
		"overridden":   "the application does not use klatch",
		"unknown-user": "klatch does not know who is logged in",
		"static-map":   "the login lives in that server's memory",
		"remember-me":  "something else logs you in",
	} {
		p.serve("klatch serve --store memory:")
		for _, port := range []string{"8081", "8080"} {
			p.address = "127.0.0.1:" + port
			p.serve(fmt.Sprintf("FAULT=%s PORT=%s %s", fault, port, command))
		}
		if got := p.diagnose(); got != want {
			t.Errorf("with the fault %q, the check says %q, want %q", fault, got, want)
		}
		p.stop()
	}
}

// diagnose runs the commands of "Is it working?", and returns the bold text of the step that fails, if any. The server
// on port 8080 must be the last one that was started.
func (p *page) diagnose() string {
	text := strings.Join(strings.Fields(p.text), " ")
	commandAfter := func(words string) string { return p.find(text, words+" `(klatch .+?)`") }
	causeAfter := func(words string) string { return p.find(text, words+`.*?\*\*(.+?)[.,]\*\*`) }
	lists := func(command string) bool { return strings.Contains(p.sh(command+" -o json"), `"id"`) }
	loggedIn := func() bool { return p.sh("curl -fsS -b jar http://127.0.0.1:8081/") == "ann" }

	p.sh("curl -fsS -c jar http://127.0.0.1:8080/login")
	p.run("curl -fsS -b jar http://127.0.0.1:8080/ # ann") // no fault shows on one server
	if !lists(commandAfter("1. Log in from a new private window, and run")) {
		if !lists(commandAfter("If it does not, run")) {
			return causeAfter("is missing there too")
		}
		return causeAfter("has no user")
	}
	p.sh("kill -9 $!")
	if !loggedIn() {
		return causeAfter("2. Stop the server")
	}
	p.sh(commandAfter("3. Run"))
	if loggedIn() {
		return causeAfter("3. Run")
	}
	return ""
}
