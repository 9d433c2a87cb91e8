//go:build e2e

package kubernetes

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
)

const (
	repository = "../../.."
	// timeout bounds each wait for the cluster.
	timeout = 3 * time.Minute
	// nodePods selects the pods of the nodes.
	nodePods = "pods -l app.kubernetes.io/component=nodes"
)

// namespace is a test's own Kubernetes namespace, with a directory in which the guide's commands run.
type namespace struct {
	*testing.T
	name string
	dir  string
	env  []string
	api  string // the URL of kubectl proxy
	load *load  // nil until the shop runs
}

// newNamespace creates a namespace that enforces the restricted Pod Security Standard, and the guide's values.yaml.
func newNamespace(t *testing.T) *namespace {
	if !*useCurrentContext {
		t.Skip("NOT TESTED: Kubernetes; run make kubernetes-test")
	}
	t.Parallel()
	n := &namespace{T: t, dir: t.TempDir()}
	root, err := filepath.Abs(repository)
	n.check(err)
	n.env = []string{"ROOT=" + root}
	n.run(`mkdir deploy; ln -s "$ROOT"/deploy/{helm,kubernetes} deploy; ln -s "$ROOT"/{bin,examples,test} .`)

	// The commands use a copy of the current context, so that the user's own stays as it is.
	n.run("umask 077; kubectl config view --minify --flatten > kubeconfig")
	n.env = append(n.env, "KUBECONFIG="+filepath.Join(n.dir, "kubeconfig"))
	n.name = n.run(`kubectl create -o jsonpath={.metadata.name} -f - <<END
apiVersion: v1
kind: Namespace
metadata: {generateName: klatch-test-, labels: {pod-security.kubernetes.io/enforce: restricted}}
END`)
	t.Cleanup(n.delete)
	n.run("kubectl config set-context --current --namespace " + n.name)
	n.env = append(n.env, "HELM_NAMESPACE="+n.name)
	n.startProxy()

	n.paste("cat > values.yaml")
	n.addValues("resources: {requests: {cpu: 100m}}") // so that the pods of two tests fit on two cores
	return n
}

func (n *namespace) delete() {
	if n.Failed() {
		out, err := n.try(`kubectl get pods,pvc -o wide; kubectl events --types Warning | tail -n 20
			for pod in $(kubectl get pods -o name); do kubectl logs --prefix --tail 40 $pod || true; done`)
		n.Log(out, err)
	}
	n.run("kubectl delete --wait=false namespace " + n.name)
}

func (n *namespace) startProxy() {
	cmd := n.command(n.Context(), "exec kubectl proxy --port 0 --accept-paths ^/api/v1/namespaces/"+n.name+"/")
	out, err := cmd.StdoutPipe()
	n.check(err)
	n.check(cmd.Start())
	n.Cleanup(func() { cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	n.check(err)
	n.api = "http://" + regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line)
}

// serviceURL returns a URL at which the API server passes each request to a random ready pod of a Service.
func (n *namespace) serviceURL(nameAndPort string) string {
	return fmt.Sprintf("%s/api/v1/namespaces/%s/services/%s/proxy", n.api, n.name, nameAndPort)
}

func (n *namespace) check(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *namespace) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = n.dir
	cmd.Env = append(os.Environ(), n.env...)
	cmd.WaitDelay = time.Second
	return cmd
}

// try runs a script, and returns its standard output. An error includes all output.
func (n *namespace) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout) // cleanups outlive the test's context
	defer cancel()
	var stderr strings.Builder
	cmd := n.command(ctx, script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// run is like try, but ends the test if the script fails.
func (n *namespace) run(script string) string {
	n.Helper()
	out, err := n.try(script)
	n.check(err)
	return out
}

// await repeats a script until its output matches a regular expression.
func (n *namespace) await(script, pattern string) {
	n.Helper()
	testkit.Eventually(n, timeout, func() error {
		out, err := n.try(script)
		if err == nil && regexp.MustCompile(pattern).MatchString(out) {
			return nil
		}
		time.Sleep(time.Second) // kubectl would take the pods' CPU time
		return fmt.Errorf("%s = %s, %v; want %s", script, out, err, pattern)
	})
}

// unchanged runs action, and checks that a script prints the same before and after.
func (n *namespace) unchanged(script string, action func()) {
	n.Helper()
	want := n.run(script)
	action()
	if got := n.run(script); got != want || got == "" {
		n.Fatalf("%s = %q, want %q as before", script, got, want)
	}
}

// block returns the guide's only code block that contains text.
func (n *namespace) block(text string) string {
	n.Helper()
	guide, err := os.ReadFile(filepath.Join(repository, "docs/operations/kubernetes.md"))
	n.check(err)
	var found []string
	for _, match := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(guide), -1) {
		if strings.Contains(match[1], text) {
			found = append(found, match[1])
		}
	}
	if len(found) != 1 {
		n.Fatalf("%d code blocks of the guide contain %q, want 1", len(found), text)
	}
	return found[0]
}

// paste runs the guide's code block that contains text.
func (n *namespace) paste(text string) string {
	n.Helper()
	return n.run(n.block(text))
}

func (n *namespace) addValues(yaml string) {
	n.Helper()
	n.run("cat >> values.yaml <<'END'\n" + yaml + "\nEND")
}
