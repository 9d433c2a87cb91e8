package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// balancerCommands starts each load balancer in a copy of its directory in deploy.
var balancerCommands = map[string][]string{
	"apache":  {"apache2", "-DFOREGROUND", "-d", ".", "-f", "apache2.conf"},
	"haproxy": {"haproxy", "-db", "-f", "haproxy.cfg"},
	"nginx":   {"nginx", "-p", ".", "-e", "stderr", "-c", "nginx.conf"},
	"caddy":   {"caddy", "run"},
	"traefik": {"traefik", "--configFile", "traefik.yml"},
	"envoy":   {"envoy", "--disable-hot-restart", "-c", "envoy.yaml"},
}

// nginxMain stands in for /etc/nginx/nginx.conf.
const nginxMain = `daemon off; pid nginx.pid; error_log stderr; events {}
http {
	access_log off; client_body_temp_path tmp; proxy_temp_path tmp;
	fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	include klatch.conf;
}`

// apacheMain stands in for /etc/apache2/apache2.conf. There is one process with many threads, because a process whose
// threads are all busy closes its idle connections.
const apacheMain = `Define modules /usr/lib/apache2/modules
LoadModule mpm_event_module ${modules}/mod_mpm_event.so
LoadModule authz_core_module ${modules}/mod_authz_core.so
LoadModule headers_module ${modules}/mod_headers.so
LoadModule rewrite_module ${modules}/mod_rewrite.so
LoadModule slotmem_shm_module ${modules}/mod_slotmem_shm.so
LoadModule proxy_module ${modules}/mod_proxy.so
LoadModule proxy_balancer_module ${modules}/mod_proxy_balancer.so
LoadModule proxy_hcheck_module ${modules}/mod_proxy_hcheck.so
LoadModule proxy_http_module ${modules}/mod_proxy_http.so
LoadModule lbmethod_byrequests_module ${modules}/mod_lbmethod_byrequests.so
ServerName localhost
User nobody
Group nogroup
DefaultRuntimeDir ${HOME}
PidFile apache2.pid
ErrorLog /dev/stderr
KeepAliveTimeout 600
ServerLimit 1
ThreadLimit 256
ThreadsPerChild 256
MaxRequestWorkers 256
Include klatch.conf
`

// thirdServer matches the third server in the configurations of Apache, HAProxy and Caddy.
var thirdServer = regexp.MustCompile(`.*([/@]web3:8080|\$NODE3).*| web3:8080`)

// StartBalancer runs a load balancer with its configuration in deploy, and returns its URL for each session.mode. It
// takes the addresses of three servers, whose routes are n1, n2 and n3. Apache, HAProxy and Caddy also accept two.
// changes are pairs of old and new text for the configuration.
func StartBalancer(t testing.TB, name string, servers []string, changes ...string) map[string]string {
	t.Helper()
	dir, sticky, nonsticky := t.TempDir(), testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	changes = append(changes, "8001", Port(sticky), "8002", Port(nonsticky), "$STICKY", sticky, "$NONSTICKY", nonsticky,
		"/etc/traefik", dir, "localhost:2019", "off")
	for i, server := range servers {
		web := fmt.Sprint("web", i+1)
		changes = append(changes, web+":8080", server, fmt.Sprint("$NODE", i+1), server,
			web+", port_value: 8080", "127.0.0.1, port_value: "+Port(server), web, fmt.Sprint("n", i+1))
	}
	files := map[string]string{"nginx.conf": nginxMain, "apache2.conf": apacheMain}
	paths, _ := filepath.Glob(filepath.Join(Root(t), "deploy", name, "*")) // Glob fails only for an invalid pattern
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if len(servers) == 2 {
			text = thirdServer.ReplaceAll(text, nil)
		}
		files[filepath.Base(path)] = strings.NewReplacer(changes...).Replace(string(text))
	}
	for file, text := range files {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	words := balancerCommands[name]
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + dir}
	process := Start(t, cmd)
	if name == "apache" {
		t.Cleanup(process.Stop) // killing it would leak its shared memory
	}
	for _, address := range []string{sticky, nonsticky} {
		process.WaitUntil(func() error {
			_, err := Get(address, "/readyz", "")
			return err
		})
	}
	return map[string]string{"sticky": "http://" + sticky, "non-sticky": "http://" + nonsticky}
}
