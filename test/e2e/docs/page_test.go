//go:build e2e && linux

package docs

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// maxWait bounds every command and every wait. It is generous because some commands compile a program.
const maxWait = 150 * time.Second

var codeBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")

// block is a fenced code block.
type block struct{ language, text string }

func blocksOf(markdown string) (blocks []block) {
	for _, match := range codeBlock.FindAllStringSubmatch(markdown, -1) {
		blocks = append(blocks, block{match[1], match[2]})
	}
	return blocks
}

// page is a Markdown file and the shell in which its commands run.
type page struct {
	*testing.T
	text     string
	blocks   []block // those not yet accounted for
	root     string  // of the repository
	temp     string
	began    time.Time            // when the reader began to follow the page
	address  string               // of the application
	servers  []server             // in the order in which they were started
	shell    *testcluster.Process // its log has the output of the servers, and the standard error of all commands
	commands io.WriteCloser
	statuses *os.File // the exit status of each command
}

// server is a command that keeps running.
type server struct{ dir, command string }

// isolated moves the test into its own network, where the ports in the pages are free. It returns false in the parent
// process, whose test must then return.
func isolated(t *testing.T) bool {
	t.Parallel()
	return alone(t)
}

// alone is like isolated, for a test that measures time. No other test runs meanwhile.
func alone(t *testing.T) bool {
	if !testkit.InNamespaces(t, syscall.CLONE_NEWNET) {
		return false
	}
	if out, err := exec.Command(testkit.Program(t, "ip"), "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("ip link: %v: %s", err, out)
	}
	return true
}

// open reads a page, and starts a shell in a stand-in for the repository root, so that nodes keep their data out of the
// real one. At the end of the test, it checks that no block was left out.
func open(t *testing.T, path string) *page {
	root := testcluster.Root(t)
	p := &page{T: t, root: root, temp: t.TempDir(), address: "127.0.0.1:8080"}
	p.text = readFile(p.T, filepath.Join(root, path))
	p.blocks = blocksOf(p.text)
	p.startShell()
	p.enter("checkout")
	// Other tests are running bin/klatch, so -o keeps make from replacing it.
	p.write("Makefile", fmt.Sprintf("build run:\n\t@$(MAKE) -C '%s' -o build $@\n", root))
	p.sh(fmt.Sprintf("ln -s '%s/bin' bin", root))
	t.Cleanup(func() {
		if !t.Failed() && len(p.blocks) > 0 {
			t.Errorf("%s has a block that the test neither runs nor skips:\n%s", path, p.blocks[0].text)
		}
	})
	return p
}

// startShell starts bash with job control, so that each background job has a process group, which is killed on exit.
func (p *page) startShell() {
	statuses, stdout, err := os.Pipe()
	check(p.T, err)
	shell := exec.Command("bash")
	shell.Stdout = stdout
	isSetting := func(variable string) bool { return strings.HasPrefix(variable, "KLATCH_") }
	shell.Env = append(slices.DeleteFunc(os.Environ(), isSetting), "TMPDIR="+p.temp)
	p.commands, err = shell.StdinPipe()
	check(p.T, err)
	p.shell = testcluster.Start(p.T, shell)
	check(p.T, stdout.Close())
	p.statuses = statuses
	p.Cleanup(func() {
		_ = p.commands.Close() // ends an idle shell
		if p.Failed() {
			p.shell.Signal(syscall.SIGTERM) // a command may still be running
		}
		_ = p.shell.Wait() // reports the signal
		_ = statuses.Close()
	})
	// The node of a killed klatch run stops by itself, and then removes its token file.
	p.sh(`set -m; trap stop EXIT; stop() {
		for job in $(jobs -p); do kill -9 -- -$job; done; wait
		for _ in {1..600}; do compgen -G "$TMPDIR/klatch-run-*/*" >/dev/null || return 0; sleep 0.1; done; false
	}`)
}

// sh runs a command in the shell and returns its output. The command must succeed.
func (p *page) sh(command string) string {
	p.Helper()
	output := filepath.Join(p.temp, "output")
	_, err := fmt.Fprintf(p.commands, "{ %s\n} >'%s' </dev/null; echo $?\n", command, output)
	check(p.T, err)
	check(p.T, p.statuses.SetReadDeadline(time.Now().Add(maxWait)))
	if status, err := bufio.NewReader(p.statuses).ReadString('\n'); status != "0\n" {
		p.Fatalf("%s: exit status %q, %v, want 0; output: %s", command, status, err, readFile(p.T, output))
	}
	return readFile(p.T, output)
}

// next consumes the next block, which must be in the given language.
func (p *page) next(language string) string {
	p.Helper()
	if len(p.blocks) == 0 || p.blocks[0].language != language {
		p.Fatalf("remaining blocks = %q, want one in %q next", p.blocks, language)
	}
	text := p.blocks[0].text
	p.blocks = p.blocks[1:]
	return text
}

// section returns the blocks under a heading of the second level.
func (p *page) section(heading string) []block {
	p.Helper()
	_, text, found := strings.Cut(p.text, "\n## "+heading+"\n")
	if !found {
		p.Fatalf("the page has no section %q", heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return blocksOf(text)
}

// sectionOf is like section, for the page at path.
func (p *page) sectionOf(path, heading string) []block {
	p.Helper()
	other := page{T: p.T, text: readFile(p.T, filepath.Join(p.root, path))}
	return other.section(heading)
}

// skip consumes a shell block that cannot run here. first is its first command.
func (p *page) skip(first, reason string) {
	p.Helper()
	if text := p.next("sh"); !strings.HasPrefix(text, first) {
		p.Fatalf("next block = %q, want it to start with %q", text, first)
	}
	p.Logf("not run: %s: %s", strings.TrimSpace(first), reason)
}

// run runs each line of script and returns their outputs. After a line that ends with &, it waits for the server.
func (p *page) run(script string) (outputs []string) {
	p.Helper()
	for line := range strings.Lines(script) {
		command, shown, showsOutput := strings.Cut(line, " # ")
		command, shown = strings.TrimSpace(command), strings.TrimSpace(shown)
		if command, ok := strings.CutSuffix(command, " &"); ok {
			s := server{strings.TrimSpace(p.sh("pwd")), command}
			p.servers = append(p.servers, s)
			p.start(s)
			continue
		}
		got := strings.TrimSpace(p.sh(command))
		if showsOutput && got != shown {
			p.Errorf("%s printed %q, but the page shows %q", command, got, shown)
		}
		outputs = append(outputs, got)
	}
	return outputs
}

// serve is like run for a script whose last command occupies the reader's terminal.
func (p *page) serve(script string) {
	p.Helper()
	p.run(strings.TrimSpace(script) + " &")
}

// start runs a server in the background, and waits until it is ready.
func (p *page) start(s server) {
	p.Helper()
	p.sh(fmt.Sprintf("cd '%s'; %s >&2 &", s.dir, s.command))
	p.await(func() error {
		if !strings.Contains(s.command, "klatch serve") {
			return p.dial()
		}
		api := "127.0.0.1:7070"
		if strings.Contains(s.command, "--http ") {
			api = p.find(s.command, `--http (\S+)`)
		}
		response, err := http.Get("http://" + api + "/readyz")
		if err != nil {
			return err
		}
		if _ = response.Body.Close(); response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: GET /readyz = %s, want 200", s.command, response.Status)
		}
		return nil
	})
}

// await polls check until it returns nil. It fails the test early if the last server exits.
func (p *page) await(check func() error) {
	p.Helper()
	testkit.Eventually(p.T, maxWait, func() error {
		p.sh("kill -0 $!")
		return check()
	})
}

// dial returns an error unless the application accepts connections.
func (p *page) dial() error {
	conn, err := net.Dial("tcp", p.address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// restart kills all servers and starts them again.
func (p *page) restart() {
	p.Helper()
	p.stop()
	for _, s := range p.servers {
		p.start(s)
	}
}

// stop kills all servers. The shell waits only for its own children, so stop also waits for the application's port.
func (p *page) stop() {
	p.Helper()
	p.sh("stop")
	testkit.WaitFor(p.T, maxWait, "a closed port", func() bool { return p.dial() != nil })
}

// stopApplication is like stop, but kills only the server whose command contains name.
func (p *page) stopApplication(name string) {
	p.Helper()
	p.sh(fmt.Sprintf("kill -9 '%%?%s'", name))
	testkit.WaitFor(p.T, maxWait, "a closed port", func() bool { return p.dial() != nil })
}

// visit requests the application's page as a returning visitor, and checks the count that it shows.
func (p *page) visit(want int) {
	p.Helper()
	p.run(fmt.Sprintf("curl -sS -c jar -b jar http://%s/ # visit %d", p.address, want))
}

// enter moves the shell to a new, empty directory.
func (p *page) enter(name string) {
	p.sh(fmt.Sprintf("mkdir '%s' && cd \"$_\"", filepath.Join(p.temp, name)))
}

// save writes the next block to a file, whose name the page must mention.
func (p *page) save(language, name string) {
	p.Helper()
	p.wantContains(p.text, "`"+name+"`")
	p.write(name, p.next(language))
}

// extend is like save, but appends to the file.
func (p *page) extend(language, name string) {
	p.Helper()
	p.wantContains(p.text, "`"+name+"`")
	p.write(name, p.sh("cat "+name)+p.next(language))
}

// write creates a file in the shell's working directory.
func (p *page) write(name, text string) {
	check(p.T, os.WriteFile(filepath.Join(strings.TrimSpace(p.sh("pwd")), name), []byte(text), 0o600))
}

// replace substitutes something that differs on the reader's machine. It must occur in text.
func (p *page) replace(text, old, with string) string {
	p.Helper()
	p.wantContains(text, old)
	return strings.ReplaceAll(text, old, with)
}

// find returns the first submatch of pattern in text.
func (p *page) find(text, pattern string) string {
	p.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		p.Fatalf("got %q, want a match of %s", text, pattern)
	}
	return match[1]
}

func (p *page) wantContains(text string, parts ...string) {
	p.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			p.Fatalf("got %q, want it to contain %q", text, part)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}
