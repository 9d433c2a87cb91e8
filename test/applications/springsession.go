package applications

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// The applications on Spring Session that run all scenarios.
var (
	Jetty   = SpringSession("jetty3")
	WebFlux = SpringSession("webflux4")
)

// SpringSession returns an application on Spring Session with klatch's repository. The stack is a server and a version
// of Spring Boot, as in the directories of bin/spring-session.
func SpringSession(stack string) Application {
	return Application{stack, "haproxy", func(t testing.TB, s *Server) *exec.Cmd {
		jars := append(stackJars(t, stack, "redis", "lettuce"), s.find(t, clientJar))
		return stackCommand(t, s, stack, jars)
	}}
}

// SpringSessionOnRedis is like [SpringSession], but has the default repository for the Redis server in REDIS_URL.
func SpringSessionOnRedis(stack string) Application {
	return Application{stack, "haproxy", func(t testing.TB, s *Server) *exec.Cmd {
		cmd := stackCommand(t, s, stack, stackJars(t, stack))
		cmd.Args = append(cmd.Args, "--spring.data.redis.url=${REDIS_URL}")
		return cmd
	}}
}

// stackJars returns the libraries of a stack, except for those whose names contain one of the given words.
func stackJars(t testing.TB, stack string, without ...string) []string {
	jars, err := filepath.Glob(find(t, "bin/spring-session/"+stack) + "/*.jar")
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range without {
		jars = slices.DeleteFunc(jars, func(jar string) bool { return strings.Contains(filepath.Base(jar), word) })
	}
	return jars
}

func stackCommand(t testing.TB, s *Server, stack string, jars []string) *exec.Cmd {
	classes := "applications/reactive"
	var args []string
	switch strings.TrimRight(stack, "34") {
	case "webflux":
		args = []string{"-Dreactor.netty.ioWorkerCount=1", "application.WebFluxApplication"}
	case "gateway":
		args = []string{"application.Gateway"}
	default:
		const ownThreads = 2 // Jetty takes its acceptor and its selector from the pool
		classes = "applications/java"
		args = []string{
			"-Dklatch.lock-paths=/locked", "application.BootApplication",
			"--klatch.request-uri-ignore-pattern=/style[.]css",
			fmt.Sprint("--server.jetty.threads.max=", ownThreads+cmp.Or(s.Workers, tomcatThreads)),
		}
	}
	classPath := testcluster.Binary(t, classes) + ":" + strings.Join(jars, ":")
	properties := []string{"-Djava.io.tmpdir=" + t.TempDir(), "-DonSpringSession=true"}
	cmd := exec.Command("java", append(properties, args...)...)
	cmd.Dir = find(t, "test/applications/spring-session")
	cmd.Env = append(cmd.Environ(), "CLASSPATH="+classPath,
		"SERVER_ADDRESS="+s.host(), "SERVER_PORT="+testcluster.Port(s.Address))
	return cmd
}
