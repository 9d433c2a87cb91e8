//go:build e2e

package deploy

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	strict "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"klatch/internal/testkit"
)

const imageValues = "image: {repository: registry.example/klatch, tag: '1.0'}\n"

// release is the rendered chart.
type release struct {
	nodes    apps.StatefulSet
	settings core.ConfigMap
	monitor  map[string]any
	rules    map[string]any
	notes    string
}

// apiServer serves just enough of the Kubernetes API for a Helm dry run, and returns a kubeconfig file for it.
func apiServer(t *testing.T, installed *apps.StatefulSet) string {
	resources := func(version string, kinds ...string) any {
		var list []any
		for _, kind := range kinds {
			list = append(list, map[string]any{
				"name": strings.ToLower(kind) + "s", "kind": kind, "namespaced": true, "verbs": []string{"get", "list"},
			})
		}
		return map[string]any{"kind": "APIResourceList", "groupVersion": version, "resources": list}
	}
	var groups []any
	for _, name := range []string{"apps", "policy", "monitoring.coreos.com"} {
		version := map[string]string{"groupVersion": name + "/v1", "version": "v1"}
		groups = append(groups, map[string]any{"name": name, "versions": []any{version}, "preferredVersion": version})
	}
	objects := map[string]any{
		"/version":                       map[string]string{"major": "1", "minor": "33", "gitVersion": "v1.33.0"},
		"/api":                           map[string]any{"kind": "APIVersions", "versions": []string{"v1"}},
		"/apis":                          map[string]any{"kind": "APIGroupList", "groups": groups},
		"/api/v1":                        resources("v1", "Secret", "ConfigMap", "Service"),
		"/apis/apps/v1":                  resources("apps/v1", "StatefulSet"),
		"/apis/policy/v1":                resources("policy/v1", "PodDisruptionBudget"),
		"/apis/monitoring.coreos.com/v1": resources("monitoring.coreos.com/v1", "ServiceMonitor", "PrometheusRule"),
	}
	if installed != nil {
		objects["/apis/apps/v1/namespaces/default/statefulsets/klatch"] = installed
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if objects[r.URL.Path] == nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(objects[r.URL.Path]) // Helm reports a broken response
	}))
	t.Cleanup(server.Close)
	path := filepath.Join(t.TempDir(), "kubeconfig")
	check(t, os.WriteFile(path, fmt.Appendf(nil, `{current-context: test,
clusters: [{name: test, cluster: {server: %q}}],
contexts: [{name: test, context: {cluster: test, namespace: default}}]}`, server.URL), 0o600))
	return path
}

// render runs Helm against a cluster that has the installed StatefulSet, if any. It decodes each object into its
// Kubernetes type as the API server does, so an unknown or duplicate field or a wrong type fails the test.
func render(t *testing.T, values string, installed *apps.StatefulSet) (r release, err error) {
	t.Helper()
	chart := filepath.Join(repository, "deploy/helm/klatch")
	cmd := exec.Command(testkit.Program(t, "helm"), "install", "klatch", chart,
		"--dry-run=server", "--take-ownership", "--disable-openapi-validation", "--values", "-", "--output", "json")
	cmd.Env = []string{"HOME=" + t.TempDir(), "KUBECONFIG=" + apiServer(t, installed)}
	cmd.Stdin = strings.NewReader(values)
	out, err := output(cmd)
	if err != nil {
		return r, err
	}
	var result struct {
		Manifest string
		Info     struct{ Notes string }
	}
	check(t, json.Unmarshal([]byte(out), &result))
	r.notes = result.Info.Notes
	for document := range strings.SplitSeq(strings.TrimPrefix(result.Manifest, "---\n"), "\n---\n") {
		text, err := yaml.YAMLToJSONStrict([]byte(document))
		check(t, err)
		var header struct{ Kind string }
		check(t, json.Unmarshal(text, &header))
		object := map[string]any{
			"StatefulSet": &r.nodes, "ConfigMap": &r.settings,
			"Secret": new(core.Secret), "Service": new(core.Service),
			"PodDisruptionBudget": new(policy.PodDisruptionBudget), "ServiceMonitor": &r.monitor,
			"PrometheusRule": &r.rules,
		}[header.Kind]
		if problems, err := strict.UnmarshalStrict(text, object); err != nil || problems != nil {
			t.Fatalf("invalid %s: %v %v\n%s", header.Kind, err, problems, document)
		}
	}
	return r, nil
}

func mustRender(t *testing.T, values string, installed *apps.StatefulSet) release {
	t.Helper()
	r, err := render(t, imageValues+values, installed)
	check(t, err)
	return r
}

func TestHelmRequiresImage(t *testing.T) {
	for values, want := range map[string]string{
		"image: {repository: registry.example/klatch}": "image.tag is not set",
		"image: {repository: klatch, tag: 1.10}":       "image.tag must be quoted",
		"image: {tag: '1.0'}":                          "image.repository is not set",
	} {
		if _, err := render(t, values, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("render(%s) = %v, want an error with %q", values, err, want)
		}
	}
}

func TestHelmVersionLabelOmitsDigest(t *testing.T) {
	r, err := render(t, "image: {repository: klatch, tag: '1.0@sha256:abcd'}", nil)
	if got := r.nodes.Labels["app.kubernetes.io/version"]; got != "1.0" || err != nil {
		t.Errorf("version label = %q, %v, want 1.0", got, err)
	}
}

func TestHelmUpgradeKeepsReplicas(t *testing.T) {
	five := mustRender(t, "replicas: 5", nil).nodes
	for _, c := range []struct {
		values    string
		installed *apps.StatefulSet
		want      int32
	}{
		{"", nil, 3}, {"", &five, 5}, {"replicas: 4", &five, 4}, {"replicas: 7", &five, 7}, {"replicas: 0", &five, 0},
	} {
		if got := *mustRender(t, c.values, c.installed).nodes.Spec.Replicas; got != c.want {
			t.Errorf("replicas with %q (upgrade: %t) = %d, want %d", c.values, c.installed != nil, got, c.want)
		}
	}
	const want = "from 5 to 3 nodes"
	if _, err := render(t, imageValues+"replicas: 3", &five); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func TestHelmUpgradeKeepsClaimTemplates(t *testing.T) {
	for _, values := range []string{"", "storage: {class: slow}"} {
		installed := mustRender(t, values, nil).nodes
		upgraded := mustRender(t, "storage: {size: 20Gi, class: fast}", &installed)
		got, want := &upgraded.nodes.Spec.VolumeClaimTemplates[0], &installed.Spec.VolumeClaimTemplates[0]
		if got.String() != want.String() {
			t.Errorf("claim template = %v, want the installed one, %v", got, want)
		}
		for _, want := range []string{`{"storage":"20Gi"}`, "storage.class was not applied"} {
			if !strings.Contains(upgraded.notes, want) {
				t.Errorf("notes = %s\nwant %s", upgraded.notes, want)
			}
		}
		if notes := mustRender(t, values, &installed).notes; strings.Contains(notes, "storage") {
			t.Errorf("notes without a change = %s\nwant nothing about storage", notes)
		}
	}
}

func TestHelmPassesPodOptions(t *testing.T) {
	pod := mustRender(t, `
tls: klatch-tls
serviceMonitor: true
imagePullSecrets: [{name: registry}]
settings: {proxy.listen: "0.0.0.0:8080", origin.url: "http://shop", redis.listen: "0.0.0.0:6380"}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}
extraEnv: [{name: GOGC, value: "200"}]
extraVolumes: [{name: key, secret: {secretName: store-key}}]
extraVolumeMounts: [{name: key, mountPath: /key}]
`, nil).nodes.Spec.Template.Spec
	node := pod.Containers[0]
	for name, present := range map[string]bool{
		"nodeSelector":      pod.NodeSelector["disk"] == "ssd",
		"tolerations":       len(pod.Tolerations) == 1,
		"affinity":          pod.Affinity != nil,
		"extraEnv":          slices.Contains(node.Env, core.EnvVar{Name: "GOGC", Value: "200"}),
		"extraVolumes":      slices.ContainsFunc(pod.Volumes, func(v core.Volume) bool { return v.Name == "key" }),
		"extraVolumeMounts": slices.Contains(node.VolumeMounts, core.VolumeMount{Name: "key", MountPath: "/key"}),
	} {
		if !present {
			t.Errorf("%s is missing in the pod: %v", name, &pod)
		}
	}
}

func TestHelmGracePeriodCoversTheHandover(t *testing.T) {
	for values, want := range map[string]int64{"": 60, "settings: {drain-grace: 1m30s}": 140} {
		if got := *mustRender(t, values, nil).nodes.Spec.Template.Spec.TerminationGracePeriodSeconds; got != want {
			t.Errorf("%q: terminationGracePeriodSeconds = %d, want %d", values, got, want)
		}
	}
}

func TestHelmReadinessFollowsRole(t *testing.T) {
	for values, want := range map[string]string{
		"":                                "admin/readyz",
		"settings: {proxy.listen: ':80'}": "proxy/readyz",
		"settings: {proxy: {listen: ':80'}, probe-prefix: /.k}": "proxy/.k/readyz",
		"settings: {proxy.listen: ':80'}\nrole: sessions":       "admin/readyz",
	} {
		probe := mustRender(t, values, nil).nodes.Spec.Template.Spec.Containers[0].ReadinessProbe.HTTPGet
		if got := probe.Port.String() + probe.Path; got != want {
			t.Errorf("%q: the probe requests %s, want %s", values, got, want)
		}
	}
}

func TestHelmAlertsSelectTheJobOfTheRelease(t *testing.T) {
	got := fmt.Sprint(mustRender(t, "serviceMonitor: true\n", nil).rules["spec"])
	if want := `-nodes",namespace="`; !strings.Contains(got, want) || strings.Contains(got, `job="klatch"`) {
		t.Errorf("rules = %s, want every job selector to contain %s", got, want)
	}
}

func TestHelmMonitorVerifiesTheNodes(t *testing.T) {
	got := fmt.Sprint(mustRender(t, "serviceMonitor: true\ntls: certs\n", nil).monitor["spec"])
	want := "tlsConfig:map[ca:map[secret:map[key:ca.crt name:certs]] serverName:klatch-nodes]"
	if !strings.Contains(got, want) {
		t.Errorf("ServiceMonitor = %s, want it to contain %s", got, want)
	}
}

func TestHelmSchedulesBackups(t *testing.T) {
	for values, dir := range map[string]string{
		"backup: {every: 6h}":                "/var/lib/klatch/backups",
		"backup: {every: 6h, claim: shared}": "/backup",
	} {
		r := mustRender(t, values, nil)
		want := "backup.dir: " + dir + "\nbackup.every: 6h\nbackup.keep: 7\n"
		if got := r.settings.Data["klatch.yaml"]; !strings.Contains(got, want) {
			t.Errorf("%s: settings = %s, want %s", values, got, want)
		}
		mounts := r.nodes.Spec.Template.Spec.Containers[0].VolumeMounts
		if !slices.ContainsFunc(mounts, func(m core.VolumeMount) bool { return strings.HasPrefix(dir, m.MountPath) }) {
			t.Errorf("%s: mounts = %v, want one for %s", values, mounts, dir)
		}
	}
}

func TestHelmSettingsAreValidForIPv4AndIPv6(t *testing.T) {
	r := mustRender(t, "", nil)
	file := filepath.Join(t.TempDir(), "klatch.yaml")
	check(t, os.WriteFile(file, []byte(r.settings.Data["klatch.yaml"]), 0o600))
	for _, podIP := range []string{"10.0.0.2", "fd00::2"} {
		cmd := exec.Command(klatchBinary, "serve", "--print-config", "--config", file)
		for _, v := range r.nodes.Spec.Template.Spec.Containers[0].Env {
			if v.ValueFrom != nil && v.ValueFrom.FieldRef.FieldPath == "status.podIP" {
				v.Value = podIP
			}
			cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
		}
		if got, err := output(cmd); err != nil || !strings.Contains(got, podIP) {
			t.Errorf("settings = %s, %v; want advertise: %s", got, err, podIP)
		}
	}
}
