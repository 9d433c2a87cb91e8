//go:build e2e

package applications

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// TestFrameworksCheck follows "Is it working?" in the Tomcat guide. Tomcat's conf/context.xml turns klatch on for all
// applications, and each case is the content of the root application's own context.xml.
func TestFrameworksCheck(t *testing.T) {
	const manager = `<Manager className="klatch.tomcat.KlatchManager"`
	const correct = manager + ` application="shop" userAttribute="credential.account"/>`
	for _, test := range []struct{ name, context, want string }{
		{"correct", correct, "passed"},
		{"overridden", `<Manager pathname=""/>`, "step 1: no session"},
		{"unknown user", manager + ` application="shop"/>`, "step 1: no user"},
		{"static map", correct + `<Parameter name="staticMap" value="true"/>`, "step 2: logged out"},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := &site{nodes: testcluster.New(t, 1)}
			s.nodes[0].Start("--store", testcluster.SQLite(t))
			s.nodes[0].WaitReady()
			s.application = Application{"server", "apache", func(_ testing.TB, server *Server) *exec.Cmd {
				cmd := warCommand(t, server, "login", find(t, clientJar), manager+"/>")
				webapps := filepath.Join(cmd.Dir, "webapps")
				check(t, os.Mkdir(webapps+"/docs", 0o700))
				writeFile(t, webapps+"/ROOT/META-INF/context.xml", "<Context>"+test.context+"</Context>")
				return cmd
			}}
			s.servers, s.url = s.application.Start(t, "non-sticky", javaOptions, "KLATCH_NODES=http://"+s.nodes[0].API)

			first := s.servers[0]
			first.WaitLog(`klatch: ready nodes: .* \(application "/docs" at localhost/docs\)`)
			if test.name != "overridden" {
				first.WaitLog(`klatch: ready nodes: .* \(application "shop" at localhost/\)`)
			} else if strings.Contains(first.Log(), "at localhost/)") {
				t.Errorf("the log names the root application, want only /docs: %s", first.Log())
			}
			if got := followTomcatCheck(t, s); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

// followTomcatCheck takes the guide's steps, and returns the first that fails.
func followTomcatCheck(t *testing.T, s *site) string {
	node, b := s.nodes[0], s.browser(t)
	listsSession := func(flag, value string) bool {
		output := node.Run("session", "list", flag, value, "--admin", node.Admin)
		return regexp.MustCompile(`(?m)^[\w-]{27}\s`).MatchString(output)
	}
	loggedIn := func(b browser) bool { return b.want(http.StatusOK, "GET /login").body == "ann" }

	if !loggedIn(b.at(0).login("ann")) {
		t.Fatal("the login has failed, want an application that looks healthy")
	}
	if !listsSession("--user", "ann") {
		if listsSession("--max-age", "5m") {
			return "step 1: no user"
		}
		return "step 1: no session"
	}
	s.servers[0].Kill()
	<-s.servers[0].Done()
	if !loggedIn(b) {
		return "step 2: logged out"
	}
	node.Run("user", "logout", "ann", "--admin", node.Admin)
	if loggedIn(b) {
		return "step 3: logged in"
	}
	return "passed"
}
