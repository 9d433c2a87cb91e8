//go:build e2e && linux

package lifecycle

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"klatch/internal/secret"
	"klatch/internal/testkit/testcluster"
)

// drill is a site with three nodes in production, and three machines on the same network with copies of their disks.
type drill struct {
	*site
	originals, copies []*machine
	running           map[*machine]*testcluster.Process // the copies' nodes, which the site does not watch

	prepare, serve, verify string // the code blocks of the drill in the backup guide
}

const drillDocument = apiPort + "/v1/documents/drill"

func newDrill(s *site) *drill {
	d := &drill{site: s, running: map[*machine]*testcluster.Process{}}
	d.readGuide()
	s.check(os.Symlink(s.program("klatch"), filepath.Join(s.dir, "klatch")))
	s.keyFile = filepath.Join(s.dir, "store.key")
	s.write(s.keyFile, secret.New().Encode())
	s.boot()
	d.originals = s.awaitTolerance()
	d.putInProduction("snapshot")
	for _, original := range d.originals {
		m := s.newMachine(false)
		resume := s.pause(original) // a volume snapshot is atomic
		s.shell("cp", "-a", original.data(), m.data())
		resume()
		d.copies = append(d.copies, m)
	}
	s.awaitHealthy()
	d.putInProduction("production")
	return d
}

func (d *drill) readGuide() {
	guide, err := os.ReadFile("../../docs/operations/backup.md")
	d.check(err)
	_, section, _ := strings.Cut(string(guide), "\n## A restore drill\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) != 3 {
		d.t.Fatalf("the guide's drill has %d code blocks, want 3", len(blocks))
	}
	d.prepare, d.serve, d.verify = blocks[0][1], blocks[1][1], blocks[2][1]
}

// restoreDrill follows the backup guide. Whichever side restarts, neither may see the other's nodes or writes.
func (s *site) restoreDrill() {
	d := newDrill(s)
	d.followGuide()
	for i, original := range d.originals {
		s.kill(original)
		d.running[d.copies[i]].Kill()
		d.startCopy(i)
		d.wantInCopies("drill")
		s.start(original)
		d.wantProductionIntact()
	}
}

// copiesWithSameSecret omits the guide's first step, and then follows each piece of advice in the resulting error.
func (s *site) copiesWithSameSecret() {
	d := newDrill(s)
	for i := range d.copies {
		d.wantRefused(i)
	}
	d.wantProductionIntact()

	s.stop(d.originals[0])
	refusal := d.wantRefused(0)
	s.start(d.originals[0])
	d.wantProductionIntact()

	out, _ := d.run(0, "klatch store check --store cluster:/var/lib/klatch --store.key-file store.key")
	s.wantIn("a command on the copy", out, "is a copy of the data of")

	s.wantIn("the advice", refusal, "docs/operations/backup.md#a-restore-drill")
	d.followGuide()
	for _, p := range d.running {
		p.Kill()
	}
	d.replaceOriginal()
}

// replaceOriginal moves a node to another machine, but starts it there before the original has stopped.
func (d *drill) replaceOriginal() {
	original, m := d.originals[0], d.copies[0]
	d.check(os.RemoveAll(m.data()))
	d.stop(original)
	d.shell("cp", "-a", original.data(), m.data())
	d.start(original)
	d.awaitHealthy()
	advice := regexp.MustCompile(`stop it for good, and delete (\S+)`).FindStringSubmatch(d.wantRefused(0))
	if advice == nil {
		d.t.Fatal("the error does not say how to replace the original")
	}
	d.stop(original)
	d.check(os.Remove(advice[1]))
	m.name = original.name
	d.start(m)
	d.wantProductionIntact()
}

// followGuide starts the copies as a cluster of their own, and writes to it.
func (d *drill) followGuide() {
	_, err := d.run(0, d.prepare)
	d.check(err)
	for i := range d.copies {
		d.startCopy(i)
	}
	d.wantInCopies("snapshot")
	d.awaitOutput(0, d.verify, " 0 faults")
	d.awaitOutput(0, curlDocument+" -X PUT -d drill", "")
	d.wantInCopies("drill")
	d.wantProductionIntact()
}

// wantRefused starts copy i with production's secret. It must exit with its data unchanged. The result is its output.
func (d *drill) wantRefused(i int) string {
	d.t.Helper()
	const checksums = "find /var/lib/klatch/etcd* -type f -exec cksum {} + | sort"
	before, err := d.run(i, checksums)
	d.check(err)
	out, err := d.run(i, "klatch serve --store cluster:/var/lib/klatch --name web1 --join drill1,drill2,drill3 "+
		"--store.key-file store.key")
	if after, _ := d.run(i, checksums); after != before {
		d.t.Fatalf("files of the copy:\n%s\nwant:\n%s\noutput:\n%s", after, before, out)
	}
	if want := "is a copy of the data of " + d.originals[i].name; err == nil || !strings.Contains(out, want) {
		d.t.Fatalf("start of a copy = %v, want an error with %q", err, want)
	}
	return out
}

func (d *drill) putInProduction(value string) {
	_, err := d.originals[0].process.call(requestTimeout, http.MethodPut, drillDocument, value)
	d.check(err)
}

// wantProductionIntact checks production's members, voters and data.
func (d *drill) wantProductionIntact() {
	d.t.Helper()
	d.awaitHealthy()
	for _, m := range d.awaitTolerance() {
		got := d.wantStatus(http.StatusOK, m, http.MethodGet, drillDocument)
		d.wantIn("the document on "+m.name, string(got.body), "production")
	}
}

const curlDocument = `curl -sSf -H "Authorization: Bearer $(cat drill.token)" http://127.0.0.1` + drillDocument

func (d *drill) wantInCopies(value string) {
	d.t.Helper()
	for i := range d.copies {
		d.awaitOutput(i, curlDocument, value)
	}
}

// awaitOutput repeats a script on copy i until it succeeds and prints want.
func (d *drill) awaitOutput(i int, script, want string) {
	d.t.Helper()
	d.await(script, func() error {
		out, err := d.run(i, script)
		if err == nil && !strings.Contains(out, want) {
			return fmt.Errorf("output = %q, want %q in it", out, want)
		}
		return err
	})
}

func (d *drill) startCopy(i int) {
	m := d.copies[i]
	d.logf("start the copy of %s on %s", d.originals[i], m)
	d.running[m] = testcluster.StartWith(d.t, d.command(d.t.Context(), i, d.serve), d.processOptions(m))
	d.t.Cleanup(d.running[m].Kill)
}

// run runs a script on copy i, and returns its output.
func (d *drill) run(i int, script string) (string, error) {
	ctx, cancel := context.WithTimeout(d.t.Context(), healLimit)
	defer cancel()
	var out strings.Builder
	command := d.command(ctx, i, script)
	command.Stdout, command.Stderr = &out, &out
	if err := d.copies[i].net.Do(command.Run); err != nil {
		return out.String(), fmt.Errorf("%w: %s", err, &out)
	}
	return out.String(), nil
}

// command adapts a script for the guide's drill1 to copy i.
func (d *drill) command(ctx context.Context, i int, script string) *exec.Cmd {
	script = strings.NewReplacer(
		"/var/lib/klatch", d.copies[i].data(),
		"web1", d.originals[i].name,
		"drill1", d.copies[0].ip, "drill2", d.copies[1].ip, "drill3", d.copies[2].ip,
		"klatch serve", "exec klatch serve", // so that signals reach the node
	).Replace(script)
	command := exec.CommandContext(ctx, "sh", "-ec", script)
	command.Dir = d.dir
	command.Env = append(os.Environ(), "GOMAXPROCS=1", "PATH="+d.dir+":"+os.Getenv("PATH"))
	return command
}
