//go:build e2e && linux

package run

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"klatch/internal/membership/identity"
	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
)

func TestDeploymentsOnPostgreSQL(t *testing.T) {
	s := newSite(t)
	s.usePostgres()
	testDeployments(s, "python", "-m", "deployed", "migrate")
}

func TestDeploymentsOnCouchbase(t *testing.T) {
	s := newSite(t)
	s.useCouchbase()
	testDeployments(s, "python", "-m", "deployed", "check")
}

// testDeployments takes a site through the changes of a hosting platform. job is a short command.
func testDeployments(s *site, job ...string) {
	hosts := s.add(3)
	l := startLoad(s)
	l.stage("three hosts", func() { hosts[0].awaitMembers(3) })
	l.stage("a short command", func() {
		s.newHost().output(append([]string{"run", "--"}, job...)...)
		hosts[0].awaitMembers(3)
	})
	l.stage("replace one by one", func() {
		for i, old := range hosts {
			hosts[i] = s.add(1)[0]
			s.remove(old)
		}
	})
	l.stage("replace all at once", func() {
		old := hosts
		hosts = s.add(3)
		s.remove(old...)
	})
	l.stage("scale to one", func() { s.remove(hosts[:2]...) })
	l.stage("scale to five", func() {
		hosts = append(hosts[2:], s.add(4)...)
		hosts[4].awaitMembers(5)
	})
	l.stage("kill the cache's leader", func() { // the oldest node
		l.doomed.Store(hosts[0])
		hosts[0].container.Kill()
		hosts[1].awaitMembers(4) // without an operator
		s.withdraw(hosts[0])
	})
	l.stop()
	l.audit(hosts[1])

	s.remove(hosts[1:]...) // to zero
	back := s.add(1)[0]
	l.audit(back)
	back.awaitMembers(1)
	s.remove(back)
	l.audit(s.add(2)[1])
}

func TestCopyOfTheDatabaseHasNoCredentialAndStaysApart(t *testing.T) {
	s := newSite(t)
	server := s.usePostgres()
	production := s.add(2)
	l := startLoad(s)
	l.stage("production", func() { production[0].awaitMembers(2) })
	time.Sleep(identity.NewStoreAge) // a younger store that lists strangers looks as if it had been emptied

	_, err := server.Exec("postgres", "CREATE DATABASE staging OWNER "+pgtest.Guest)
	check(t, err)
	client := func(program, database string) *exec.Cmd {
		path := testkit.Program(t, program, "/usr/lib/postgresql/*/bin")
		return exec.Command(path, "--dbname", server.URL(database)+"&user=postgres")
	}
	dump := testcluster.Output(t, client("pg_dump", "shop"))
	hasKey := func(key string) bool { return strings.Contains(dump, fmt.Sprintf("%x", key)) }
	if !hasKey("default/n/") || hasKey("default/n/#secrets") {
		t.Error("the dump lacks the nodes' records or has their secret, want only the records")
	}
	restore := client("psql", "staging")
	restore.Stdin = strings.NewReader(dump)
	testcluster.Output(t, restore)

	l.stage("staging starts", func() {
		staging := s.newHost("KLATCH_STORE="+s.databaseURL("staging"), "KLATCH_SECRET="+secret.New().Encode())
		staging.start()
		staging.awaitApplication()
		began, tester := time.Now(), newVisitor("tester")
		testcluster.Eventually(t, func() error { return tester.step(staging) })
		t.Logf("staging has sessions and a cache after %.1f s", time.Since(began).Seconds())
		staging.awaitMembers(1)
		production[0].awaitMembers(2)
	})
	l.stop()
	l.audit(production[1])
}

func TestMigrationsIgnoreTheTable(t *testing.T) {
	s := newSite(t)
	s.usePostgres()
	h := s.add(1)[0]
	v := newVisitor("ann")
	check(t, v.step(h))
	for _, command := range []string{"migrate", "makemigrations --check", "inspectdb", "flush --no-input"} {
		out := s.newHost().output(strings.Fields("run -- python -m deployed " + command)...)
		if strings.Contains(strings.ToLower(out), "records") {
			t.Errorf("%s has printed %q, want nothing about klatch's table", command, out)
		}
	}
	v.audit(h)
}

func TestApplicationStartsWhileTheStoreIsDown(t *testing.T) {
	s := newSite(t)
	server := s.usePostgres()
	server.Stop()
	hosts := s.add(2) // they serve a page without a session
	v := newVisitor("ann")
	if err := v.step(hosts[0]); err == nil || !strings.Contains(err.Error(), "503") {
		t.Errorf("got %v during the outage, want 503", err)
	}
	check(t, server.Restart())
	hosts[0].awaitMembers(2)
	testcluster.Eventually(t, func() error { return v.step(hosts[0]) })
	testcluster.Eventually(t, func() error { return v.step(hosts[1]) })
}

func TestHostsWithoutGossipShareSessionsAndNeedNoSecret(t *testing.T) {
	s := newSite(t)
	s.usePostgres()
	s.env = append(s.env, "KLATCH_GOSSIP=off", "KLATCH_SECRET=")
	hosts, jar := s.add(2), newJar()
	for want := 1; want <= 6; want++ {
		var got int
		check(t, hosts[want%2].call(jar, "POST", "/visit", &got))
		if got != want {
			t.Fatalf("got visit %d, want %d", got, want)
		}
	}
}
