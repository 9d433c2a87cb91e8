package applications

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// Application is one implementation of the routes.
type Application struct {
	Name     string                                  // in the names of tests and logs
	Balancer string                                  // its load balancer, for [testcluster.StartBalancer]
	Command  func(t testing.TB, s *Server) *exec.Cmd // prepares an instance
}

// The applications. Node.js and Python put no route in their cookies, so they get a load balancer that sets its own.
var (
	Go      = Application{"go", "haproxy", goCommand}
	Tomcat  = Application{"tomcat", "apache", tomcatCommand}
	Spring  = Application{"spring", "apache", springCommand}
	Express = Application{"express", "caddy", expressCommand}
	Django  = Application{"django", "caddy", djangoCommand}
	Flask   = Application{"flask", "caddy", flaskCommand}
	Gevent  = Application{"flask-gevent", "caddy", geventCommand}
	FastAPI = Application{"fastapi", "caddy", fastAPICommand}
)

// Server is an instance of an application.
type Server struct {
	*testcluster.Process
	Name    string // n1, n2 and so on
	Address string // host:port
	Route   string // Name if the load balancer is sticky, otherwise empty
	Workers int    // the size of its thread pool, if it has one; 0 for a large pool

	Namespace testcluster.Namespace // nil for that of the test

	Checkout string // the repository whose client and application it uses; empty for this one
}

func (s *Server) host() string {
	host, _, _ := strings.Cut(s.Address, ":")
	return host
}

func (s *Server) waitReady() {
	s.WaitUntil(func() error {
		_, err := testcluster.Get(s.Address, "/readyz", "")
		return err
	})
}

// tomcatThreads is the default size of Tomcat's thread pool.
const tomcatThreads = 200

// StartAlone starts one instance without a load balancer. env is added to its environment.
func (a Application) StartAlone(t testing.TB, env ...string) *Server {
	t.Helper()
	s := &Server{Name: "n1", Address: testkit.ReserveAddress(t)}
	a.StartServer(t, s, env...)
	return s
}

// StartServer starts the instance that s describes, and waits until it is ready. env is added to its environment.
func (a Application) StartServer(t testing.TB, s *Server, env ...string) {
	t.Helper()
	a.start(t, s, env...)
	s.waitReady()
}

// Start starts two instances behind a load balancer, whose mode is "sticky" or "non-sticky". It returns them with the
// URL of the load balancer. env is added to their environment.
func (a Application) Start(t testing.TB, mode string, env ...string) (servers []*Server, url string) {
	t.Helper()
	var addresses []string
	for _, name := range []string{"n1", "n2"} {
		s := &Server{Name: name, Address: testkit.ReserveAddress(t)}
		if mode == "sticky" {
			s.Route = name
		}
		a.start(t, s, env...)
		servers = append(servers, s)
		addresses = append(addresses, s.Address)
	}
	for _, s := range servers {
		s.waitReady()
	}
	return servers, testcluster.StartBalancer(t, a.Balancer, addresses)[mode]
}

// start starts one instance, without waiting for it.
func (a Application) start(t testing.TB, s *Server, env ...string) {
	cmd := a.Command(t, s)
	cmd.Env = append(cmd.Environ(), "NAME="+s.Name, "ADDRESS="+s.Address)
	cmd.Env = append(cmd.Env, env...)
	s.Process = testcluster.StartWith(t, cmd, testcluster.Options{Name: a.Name + " " + s.Name, Namespace: s.Namespace})
}

func goCommand(t testing.TB, s *Server) *exec.Cmd {
	cmd := exec.Command(s.find(t, "bin/applications/go"))
	cmd.Dir = t.TempDir()
	return cmd
}

// tomcatCommand runs Tomcat in a directory of its own, which is its CATALINA_BASE.
func tomcatCommand(t testing.TB, s *Server) *exec.Cmd {
	home, base := testcluster.Binary(t, "java/tomcat"), t.TempDir()
	if err := os.CopyFS(base, os.DirFS(s.find(t, "test/applications/tomcat"))); err != nil {
		t.Fatal(err)
	}
	classes := os.DirFS(s.find(t, javaClasses))
	if err := os.CopyFS(filepath.Join(base, "webapps/ROOT/WEB-INF/classes"), classes); err != nil {
		t.Fatal(err)
	}
	users := []byte("<tomcat-users>")
	for i := range 999 {
		users = fmt.Appendf(users, `<user username="%d" password="secret" roles="user"/>`, i+1)
	}
	users = append(users, "</tomcat-users>"...)
	if err := os.WriteFile(filepath.Join(base, "conf/tomcat-users.xml"), users, 0o600); err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command("java", "-cp", home+"/bin/*", "-Dcatalina.home="+home, "-Dcatalina.base="+base,
		"-Dlibraries="+s.find(t, clientJar), "-Dport="+testcluster.Port(s.Address), "-Droute="+s.Route,
		"-Daddress="+s.host(), fmt.Sprint("-Dthreads=", cmp.Or(s.Workers, tomcatThreads)),
		"org.apache.catalina.startup.Bootstrap")
	cmd.Dir = base
	return cmd
}

// SpringWith returns the Spring Boot application with a class path, such as Spring Session's, in place of klatch's jar.
func SpringWith(jars string) Application {
	spring := Spring
	spring.Command = func(t testing.TB, s *Server) *exec.Cmd { return springCommandWith(t, s, jars) }
	return spring
}

func springCommand(t testing.TB, s *Server) *exec.Cmd {
	return springCommandWith(t, s, s.find(t, clientJar))
}

func springCommandWith(t testing.TB, s *Server, jars string) *exec.Cmd {
	classPath := []string{s.find(t, javaClasses), testcluster.Binary(t, "java/spring") + "/*", jars}
	cmd := exec.Command("java", "-cp", strings.Join(classPath, ":"), "-Djava.io.tmpdir="+t.TempDir(),
		"application.BootApplication")
	cmd.Dir = s.find(t, "test/applications/spring")
	cmd.Env = append(cmd.Environ(), "SERVER_PORT="+testcluster.Port(s.Address), "KLATCH_ROUTE="+s.Route,
		"SERVER_ADDRESS="+s.host(), fmt.Sprint("SERVER_TOMCAT_THREADS_MAX=", cmp.Or(s.Workers, tomcatThreads)))
	return cmd
}

func expressCommand(t testing.TB, s *Server) *exec.Cmd {
	cmd := exec.Command("node", s.find(t, "test/applications/express/app.cjs"))
	cmd.Env = append(cmd.Environ(), "NODE_PATH="+s.find(t, "clients/node/node_modules"))
	return cmd
}

// djangoCommand covers both of Django's interfaces: WSGI if the load balancer is sticky or Workers is set, and ASGI
// otherwise.
func djangoCommand(t testing.TB, s *Server) *exec.Cmd {
	if s.Route != "" || s.Workers > 0 {
		return gunicornCommand(t, s, "django", s.threadsFlag())
	}
	return uvicornCommand(t, s, "django")
}

func flaskCommand(t testing.TB, s *Server) *exec.Cmd {
	return gunicornCommand(t, s, "flask", s.threadsFlag())
}

func geventCommand(t testing.TB, s *Server) *exec.Cmd {
	return gunicornCommand(t, s, "flask", "--worker-class=gevent")
}

func fastAPICommand(t testing.TB, s *Server) *exec.Cmd { return uvicornCommand(t, s, "fastapi") }

func (s *Server) threadsFlag() string { return fmt.Sprint("--threads=", cmp.Or(s.Workers, 32)) }

// keepAliveSeconds keeps idle connections open, since closing one races with the load balancer's next request.
const keepAliveSeconds = "600"

func gunicornCommand(t testing.TB, s *Server, directory, workerFlag string) *exec.Cmd {
	return pythonCommand(t, s, directory,
		"gunicorn", workerFlag, "--keep-alive", keepAliveSeconds, "--bind", s.Address, "app:wsgi")
}

func uvicornCommand(t testing.TB, s *Server, directory string) *exec.Cmd {
	return pythonCommand(t, s, directory, "uvicorn", "--no-access-log", "--timeout-keep-alive", keepAliveSeconds,
		"--host", s.host(), "--port", testcluster.Port(s.Address), "app:asgi")
}

// pythonCommand runs a module, which args names first, in the directory of a Python application.
func pythonCommand(t testing.TB, s *Server, directory string, args ...string) *exec.Cmd {
	cmd := exec.Command(testcluster.Binary(t, "python/bin/python"), append([]string{"-m"}, args...)...)
	cmd.Dir = s.find(t, "test/applications/"+directory)
	shared := s.find(t, "test/applications/python")
	cmd.Env = append(cmd.Environ(), "PYTHONPATH="+shared+":"+s.find(t, "clients/python"), "HOME="+t.TempDir())
	return cmd
}

// PythonPath returns the environment variable with which a Python application finds the code that they all share, and
// the packages in a directory.
func PythonPath(t testing.TB, packages string) string {
	return "PYTHONPATH=" + find(t, "test/applications/python") + ":" + packages
}

const (
	clientJar   = "clients/java/target/klatch-tomcat-*[0-9].jar"
	javaClasses = "bin/applications/java"
)

// find returns the absolute path of the one file in the repository that matches pattern.
func find(t testing.TB, pattern string) string {
	t.Helper()
	return findIn(t, testcluster.Root(t), pattern)
}

// find is like the function find, but looks in the server's checkout.
func (s *Server) find(t testing.TB, pattern string) string {
	t.Helper()
	return findIn(t, cmp.Or(s.Checkout, testcluster.Root(t)), pattern)
}

func findIn(t testing.TB, root, pattern string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(root, pattern))
	if len(paths) != 1 {
		t.Fatalf("%s matches %q (error %v), want one file; run make tools clients", pattern, paths, err)
	}
	return paths[0]
}
