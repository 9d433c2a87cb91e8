//go:build e2e

// Package kubernetes follows docs/operations/kubernetes.md with real pods. make kubernetes-test runs it, by default on
// the private cluster of cluster/run.sh. Each test creates a namespace, and changes nothing outside it.
package kubernetes

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
)

var useCurrentContext = flag.Bool("current-context", false,
	"run in kubectl's current context, with the guide's images in $REGISTRY")

const (
	status  = "kubectl exec service/klatch -- /klatch status"
	upgrade = "helm upgrade --install klatch deploy/helm/klatch -f values.yaml"

	podIDs        = "kubectl get " + nodePods + " -o jsonpath={.items[*].metadata.uid}"
	secretVersion = "kubectl get secret klatch -o jsonpath={.metadata.resourceVersion}"
)

func TestEmbeddedStore(t *testing.T) {
	n := newNamespace(t)
	n.install()
	n.awaitThreeVoters()
	n.unchanged(secretVersion, func() {
		n.operate()
		n.step("grow the volumes", func() {
			n.unchanged(podIDs, func() { n.paste("--cascade=orphan") })
			// The claims of the two removed pods still exist.
			n.await("kubectl get statefulset,pvc -o jsonpath={..requests.storage}", `^(16Gi ?){6}$`)
		})
		n.step("lose one volume", func() {
			n.awaitThreeVoters()
			n.loseVolumes("klatch-0") // the pod that would start a new cluster
			n.awaitThreeVoters()
		})
		n.outage("lose two volumes, and recover", func() {
			n.loseVolumes("klatch-0", "klatch-1")
			n.await("kubectl exec klatch-2 -- /klatch status", "store recover")
			n.run(n.block("recovery.pod=") + n.block("kubectl attach"))
			n.awaitThreeVoters()
		})
	})
	n.restoreAndAudit()
	n.unchanged(secretVersion, func() { n.run("helm uninstall klatch") })
}

func TestPostgreSQL(t *testing.T) {
	n := newNamespace(t)
	n.run(`bin/klatch init --ca-dir ca --certs-dir db --cert db
		cp db/ca.pem db-ca.pem
		openssl rand -hex 16 > db-password
		kubectl create secret generic db --from-file db --from-file db-password`)
	n.await("kubectl apply -f test/deploy/kubernetes/testdata/postgres.yaml", "pod/db") // needs the default account
	n.run("kubectl wait --for condition=Ready pod/db --timeout 3m")
	n.paste("generic klatch-db")
	n.addValues(n.block("url: postgres://"))
	n.paste("--secrets-dir")
	n.install()
	n.await("kubectl get statefulset,pvc -o name", "^$")
	n.operate()
	n.outage("turn on TLS", func() {
		n.paste("generic klatch-tls")
		n.paste("KLATCH_NODES=https")
		n.awaitNodes(3)
		n.run("helm test klatch")
	})
	n.restoreAndAudit()
	n.paste("helm uninstall")

	n.run("DATABASE_URL=postgres://klatch:$(cat db-password)@db/shop\n" + n.block("generic go-shop"))
	n.awaitPage("go-shop:8080")
}

// TestGitOps has no Helm release, so nothing runs the hook before the other objects exist.
func TestGitOps(t *testing.T) {
	n := newNamespace(t)
	apply := func(values string) {
		n.run("helm template klatch deploy/helm/klatch -f values.yaml --set " + values + " | kubectl apply -f -")
	}
	apply("image.tag=wrong,replicaCount=2")
	n.await("kubectl get pods", "ErrImagePull|ImagePullBackOff")
	apply("replicaCount=2")
	n.await(secretVersion, ".")
	n.paste("delete pods -l app.kubernetes.io/name")

	n.await("kubectl exec klatch-0 -- /klatch status", `bootstrap\.expect`)
	n.await("kubectl logs klatch-0", `bootstrap\.expect`)
	for line := range strings.Lines(n.run("kubectl logs klatch-0")) {
		// Any node without TLS warns about that.
		if !strings.Contains(line, `"level":"info"`) && !strings.Contains(line, "--insecure=http") {
			t.Errorf("a pod that waits for its first start logs %s, want only the level info", line)
		}
	}
	n.paste("helm template")
	n.awaitThreeVoters()
	n.startShop()
	n.step("render and apply twice", n.applyTwice)
	n.outage("cut a handover short, and scale back up", func() {
		// The kubelet does not shorten a shutdown that has begun, so the pods are killed first. The quota keeps them
		// from returning.
		n.run(`kubectl create quota no-pods --hard pods=0
			kubectl delete pods klatch-1 klatch-2 --now
			kubectl scale statefulset klatch --replicas 1
			kubectl delete quota no-pods`)
		n.await("kubectl exec klatch-0 -- /klatch status", "no-quorum")
		n.paste("helm template")
		n.awaitThreeVoters()
	})
	n.load.audit()
	n.run("kubectl delete jobs --all; kubectl apply --dry-run=server --recursive -f deploy/kubernetes/")
}

// TestLongReleaseName has pods whose names are too long for nodes, and differ only at the end. It starts with
// one, and then raises bootstrap.expect, as the guide advises.
func TestLongReleaseName(t *testing.T) {
	n := newNamespace(t)
	name := strings.Repeat("a", 53) // Helm's limit
	install := "helm upgrade --install " + name + " deploy/helm/klatch -f values.yaml --wait"
	n.run(install + " --set replicaCount=1,bootstrap.expect=1")
	n.run(install)
	n.run("helm test " + name)
	n.await("kubectl exec $(kubectl get statefulset -o name) -- /klatch status", "any one of them may fail")
}

func TestMistypedSetting(t *testing.T) {
	const (
		typo    = " --set settings.session.idel=2h"
		hint    = `session\.idel.*did you mean.*session\.idle`
		rollout = podIDs + "; kubectl get statefulset/klatch configmap/klatch -o jsonpath={..generation}{..data}"
	)
	n := newNamespace(t)
	n.addValues("replicaCount: 1\nbootstrap: {expect: 1}\nsettings: {drain-grace: 0s}\nnetworkPolicy: {enabled: true}")
	wantRefused := func(flags, pattern string) {
		t.Helper()
		start := time.Now()
		out, err := n.try(upgrade + flags + " 2>&1")
		if err == nil || !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("upgrade with%s = %s, %v; want a failure with %s", flags, out, err, pattern)
		}
		t.Logf("refused after %s: %s", time.Since(start).Round(time.Second), out)
	}

	wantRefused(typo, hint)
	n.await(n.block("component=check"), hint)
	n.await("kubectl get statefulset,pvc -o name", "^$")
	n.run(upgrade + " --wait") // revision 2
	n.unchanged(rollout, func() {
		wantRefused(typo, hint)
		wantRefused(typo+",existingSecret=klatch", hint)
		wantRefused(" --set 'extraEnv[0].name=KLATCH_SESSION_IDEL,extraEnv[0].value=2h'", "KLATCH_SESSION_IDLE")
	})

	// Without the check, the typo takes the store down. A rollback must work then.
	n.run(upgrade + typo + ",checkSettings=false")
	n.await("kubectl logs klatch-0", hint)
	n.run("helm rollback klatch 2")
	n.paste("delete pods -l app.kubernetes.io/name")
	n.awaitNodes(1)

	// The check passes without the database, and without Secrets that a parent chart would create after the hooks.
	n.addValues(n.block("url: postgres://"))
	n.addValues("extraEnv: [{name: KLATCH_SESSION_IDLE, valueFrom: {secretKeyRef: {name: later, key: idle}}}]")
	n.run(upgrade + " --set existingSecret=later,tls.existingSecret=later")

	// The nodes' memory limit decides whether a cache fits.
	const cache = " --set settings.proxy.listen=:8080,settings.origin.url=http://shop,settings.cache.max-bytes=256MiB"
	n.run(upgrade + cache)
	wantRefused(cache+",resources.limits.memory=512Mi", `cache\.max-bytes`)
}

// install installs the chart and the shop, and starts the load.
func (n *namespace) install() {
	if _, err := n.try(upgrade + " --set image.tag=wrong --wait --timeout 5s"); err == nil {
		n.Fatal("an installation with a wrong image succeeded")
	}
	n.await("kubectl get pods", "ErrImagePull|ImagePullBackOff")
	start := time.Now()
	n.paste("helm test")
	n.Logf("install: %s", time.Since(start).Round(time.Second))
	n.await(status, "All is well")
	n.awaitPage("klatch-nodes:admin")
	n.startShop()
}

func (n *namespace) startShop() {
	n.paste("kubernetes/shop.yaml")
	n.awaitPage("shop:8080")
	n.load = startLoad(n.T, n.serviceURL("shop:8080"))
}

// operate runs the steps that apply to every store.
func (n *namespace) operate() {
	n.step("render and apply twice", n.applyTwice)
	n.step("upgrade", func() {
		old := strings.Fields(n.run(podIDs))
		n.paste("session.per-user")
		n.awaitNodes(3)
		for _, id := range old {
			if strings.Contains(n.run(podIDs), id) {
				n.Fatalf("the pod %s still runs with the old settings", id)
			}
		}
	})
	for _, replicas := range []int{5, 1, 3} {
		n.step(fmt.Sprint("scale to ", replicas), func() {
			n.run(fmt.Sprint(upgrade, " --wait --set replicaCount=", replicas))
			n.awaitNodes(replicas)
		})
	}
	n.outage("delete all pods", func() {
		n.run("kubectl delete " + nodePods)
		n.awaitNodes(3)
	})
}

func (n *namespace) applyTwice() {
	n.unchanged(secretVersion+";"+podIDs, func() {
		n.run("kubectl delete jobs --all") // so that the hook runs again
		n.paste("helm template")
		n.paste("helm template")
		n.run("kubectl get jobs -o name | xargs -r kubectl wait --for condition=Complete --timeout 3m")
	})
}

// loseVolumes kills pods before they can hand over the store, and waits until they run with new volumes.
func (n *namespace) loseVolumes(pods ...string) {
	var objects []string
	for _, pod := range pods {
		objects = append(objects, "pvc/data-"+pod, "pod/"+pod)
	}
	n.run("kubectl delete --now " + strings.Join(objects, " "))
	for _, pod := range pods {
		n.await("kubectl exec "+pod+" -- /klatch health --live", pod)
	}
}

// restoreAndAudit checks all sessions after a backup and its restore, which would undo the writes of a running load.
func (n *namespace) restoreAndAudit() {
	n.load.stop()
	n.paste("store restore")
	testkit.Eventually(n, timeout, func() error { return n.load.shop(new(visit), true) })
	n.load.audit()
}

// step runs an action during which no request may fail.
func (n *namespace) step(name string, action func()) {
	n.Helper()
	if failures := n.outage(name, action); len(failures) > 0 {
		n.Errorf("%s: %d requests failed, want none:\n%v", name, len(failures), errors.Join(failures...))
	}
}

// outage runs an action, waits until the shop works, and returns the requests that have failed meanwhile.
func (n *namespace) outage(name string, action func()) []error {
	n.Helper()
	start := time.Now()
	action()
	n.load.completed.Store(0)
	testkit.WaitFor(n, timeout, "a working shop after: "+name, func() bool {
		return n.load.completed.Load() >= 2*concurrentVisits
	})
	failures := n.load.takeFailures()
	n.Logf("%s: %s, %d failed requests", name, time.Since(start).Round(time.Second), len(failures))
	return failures
}

// awaitNodes waits until exactly count nodes exist, and all are ready.
func (n *namespace) awaitNodes(count int) {
	n.Helper()
	n.await("kubectl get --no-headers "+nodePods, fmt.Sprintf(`^(\S+ +1/1 +Running .*(\n|$)){%d}$`, count))
}

func (n *namespace) awaitThreeVoters() {
	n.Helper()
	n.awaitNodes(3)
	n.await(status, "The data is on klatch-0, klatch-1 and klatch-2; any one of them may fail")
}

// awaitPage waits until a Service's port serves its home page.
func (n *namespace) awaitPage(nameAndPort string) {
	n.Helper()
	testkit.Eventually(n, timeout, func() error {
		response, err := http.Get(n.serviceURL(nameAndPort) + "/")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s responds with %s", nameAndPort, response.Status)
		}
		return nil
	})
}
