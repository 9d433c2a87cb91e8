//go:build e2e && linux

package applications

import (
	"os/exec"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// The Spring applications of TestCaches. Their sessions are on Spring Session.
var (
	springMVCCaches = springCaches("spring-mvc", "jetty3", "caches.MvcCaches")
	webFluxCaches   = springCaches("spring-webflux", "webflux3", "caches.WebFluxCaches")
)

// springCaches returns an application with a main class in spring-session/caches. See [SpringSession] for the stack.
func springCaches(name, stack, class string) Application {
	return Application{Name: name, Command: func(t testing.TB, s *Server) *exec.Cmd {
		jars := stackJars(t, stack, "redis", "lettuce", "spring-security")
		classPath := append(jars, s.find(t, clientJar), testcluster.Binary(t, "applications/caches"))
		cmd := exec.Command("java", "-cp", strings.Join(classPath, ":"), "-Djava.io.tmpdir="+t.TempDir(),
			"-Dreactor.netty.ioWorkerCount=1", // so that a call that blocks it holds up all requests
			class, "--spring.application.name=test", "--klatch.cache.enabled=true",
			"--server.address="+s.host(), "--server.port="+testcluster.Port(s.Address))
		cmd.Dir = t.TempDir()
		return cmd
	}}
}

// lacksTags reports whether an application's framework has no tags, so that it has to invalidate by key.
func lacksTags(application Application) bool { return strings.HasPrefix(application.Name, "spring-") }
