//go:build e2e

package applications

import (
	"cmp"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// GlassFish runs the servlet of [Tomcat] on an embedded GlassFish.
var GlassFish = glassFishWith(webApp{name: "routes"})

const glassFishJar = "clients/java/glassfish/target/klatch-glassfish-*[0-9].jar"

// webApp is an unpacked WAR for GlassFish.
type webApp struct {
	name    string            // of a folder in bin/applications/glassfish
	changes []string          // pairs of old and new text for web.xml and glassfish-web.xml
	files   map[string]string // further files: for each path in the WAR, a pattern in the repository
}

func glassFishWith(app webApp) Application {
	return Application{"glassfish", "apache", func(t testing.TB, s *Server) *exec.Cmd {
		return glassFishCommand(t, s, "deploy --contextroot=/ "+app.unpack(t, app.name))
	}}
}

// unpack returns a new folder with the application. GlassFish names the deployment after the folder.
func (app webApp) unpack(t testing.TB, folder string) string {
	root := filepath.Join(t.TempDir(), folder)
	if err := os.CopyFS(root, os.DirFS(find(t, "bin/applications/glassfish/"+app.name))); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"web.xml", "glassfish-web.xml"} {
		path := filepath.Join(root, "WEB-INF", name)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, path, strings.NewReplacer(app.changes...).Replace(string(text)))
	}
	for path, pattern := range app.files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(root, path)), 0o700); err != nil {
			t.Fatal(err)
		}
		copyFile(t, find(t, pattern), filepath.Join(root, path))
	}
	return root
}

// glassFishCommand starts GlassFish with klatch's jar in its lib folder, and runs commands of asadmin.
func glassFishCommand(t testing.TB, s *Server, commands ...string) *exec.Cmd {
	const salt = "12345678"
	digest := sha1.Sum([]byte("secret" + salt))
	hash := base64.StdEncoding.EncodeToString(append(digest[:], salt...))
	var users strings.Builder
	for i := range 999 {
		fmt.Fprintf(&users, "%d;{SSHA}%s;user\n", i+1, hash)
	}
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "keyfile"), users.String())

	args := []string{
		"-Djava.io.tmpdir=" + dir,
		"-Djava.security.auth.login.config=" + find(t, "test/applications/glassfish/login.conf"),
	}
	if s.Route != "" {
		args = append(args, "-DjvmRoute="+s.Route)
	}
	const http = " server.network-config.protocols.protocol.http-listener.http."
	const listener = " server.network-config.network-listeners.network-listener.http-listener."
	threads := fmt.Sprint(cmp.Or(s.Workers, tomcatThreads))
	args = append(args, "-jar", find(t, "bin/glassfish/glassfish-embedded-*.jar"), "--noListener",
		"set server.security-service.auth-realm.file.property.file="+filepath.Join(dir, "keyfile"),
		"set server.thread-pools.thread-pool.http-thread-pool.max-thread-pool-size="+threads,
		"set"+http+"max-connections=-1"+http+"timeout-seconds="+keepAliveSeconds,
		"set"+listener+"address="+s.host()+listener+"port="+testcluster.Port(s.Address)+listener+"enabled=true",
		"add-library "+find(t, glassFishJar))
	cmd := exec.Command("java", append(args, commands...)...)
	cmd.Dir = dir
	return cmd
}
