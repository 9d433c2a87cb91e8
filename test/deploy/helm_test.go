//go:build e2e

package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	autoscaling "k8s.io/api/autoscaling/v2"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	rbac "k8s.io/api/rbac/v1"
	strict "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
)

const (
	chart          = repository + "/deploy/helm/klatch"
	imageValues    = "image: {repository: registry.example/klatch, tag: '1.0'}\n"
	databaseValues = "store: {url: 'postgres://db/klatch'}\n"
	monitorValues  = "serviceMonitor: {enabled: true}\n"
	tlsValues      = "tls: {existingSecret: certs}\n"
)

// release is the rendered chart, including its hooks.
type release struct {
	names      []string // of all objects, as KIND/NAME
	nodes      apps.StatefulSet
	deployment apps.Deployment
	autoscaler autoscaling.HorizontalPodAutoscaler
	settings   core.ConfigMap
	budget     policy.PodDisruptionBudget
	network    networking.NetworkPolicy
	hook       batch.Job
	check      batch.Job
	checked    core.ConfigMap // the settings that check validates
	role       rbac.Role
	pods       []core.Pod
	services   []core.Service
	accounts   []core.ServiceAccount
	monitor    map[string]any
	rules      map[string]any
	notes      string
}

// add decodes an object into its Kubernetes type as the API server does, so an unknown or duplicate field or a wrong
// type fails the test. So does a Secret, which the chart must never render.
func (r *release) add(t *testing.T, document string) {
	t.Helper()
	text, err := yaml.YAMLToJSONStrict([]byte(document))
	check(t, err)
	var header struct {
		Kind     string
		Metadata struct{ Name, Namespace string }
	}
	check(t, json.Unmarshal(text, &header))
	r.names = append(r.names, header.Kind+"/"+header.Metadata.Name)
	if header.Metadata.Namespace != "prod" {
		t.Errorf("got %+v, want the release's namespace, prod", header)
	}
	var object any
	switch header.Kind {
	case "Pod":
		object = appendZero(&r.pods)
	case "Service":
		object = appendZero(&r.services)
	case "ServiceAccount":
		object = appendZero(&r.accounts)
	default:
		object = map[string]any{
			"StatefulSet": &r.nodes, "Deployment": &r.deployment, "HorizontalPodAutoscaler": &r.autoscaler,
			"ConfigMap": &r.settings, "PodDisruptionBudget": &r.budget, "NetworkPolicy": &r.network,
			"Job": &r.hook, "Role": &r.role, "RoleBinding": new(rbac.RoleBinding),
			"ServiceMonitor": &r.monitor, "PrometheusRule": &r.rules,
		}[header.Kind]
	}
	if strings.Contains(header.Metadata.Name, "-check") {
		object = map[string]any{"Job": &r.check, "ConfigMap": &r.checked}[header.Kind]
	}
	if problems, err := strict.UnmarshalStrict(text, object); err != nil || problems != nil {
		t.Fatalf("invalid %s: %v %v\n%s", header.Kind, err, problems, document)
	}
}

func appendZero[T any](list *[]T) *T {
	*list = append(*list, *new(T))
	return &(*list)[len(*list)-1]
}

// renderChart renders the chart in dir as a release with the given name. It needs no cluster.
func renderChart(t *testing.T, name, dir, values string) (r release, err error) {
	t.Helper()
	cmd := exec.Command(testkit.Program(t, "helm"), "install", name, dir,
		"--namespace", "prod", "--dry-run=client", "--values", "-", "--output", "json")
	cmd.Env = []string{"HOME=" + t.TempDir()}
	cmd.Stdin = strings.NewReader(values)
	out, err := output(cmd)
	if err != nil {
		return r, err
	}
	var result struct {
		Manifest string
		Hooks    []struct{ Manifest string }
		Info     struct{ Notes string }
	}
	check(t, json.Unmarshal([]byte(out), &result))
	r.notes = result.Info.Notes
	for document := range strings.SplitSeq(strings.TrimPrefix(result.Manifest, "---\n"), "\n---\n") {
		r.add(t, document)
	}
	for _, hook := range result.Hooks {
		r.add(t, hook.Manifest)
	}
	return r, nil
}

func render(t *testing.T, values string) (release, error) {
	t.Helper()
	if !strings.HasPrefix(values, "image:") {
		values = imageValues + values
	}
	return renderChart(t, "klatch", chart, values)
}

func mustRender(t *testing.T, values string) release {
	t.Helper()
	r, err := render(t, values)
	check(t, err)
	return r
}

// wantAll reports the name of each condition that is false.
func wantAll(t *testing.T, got any, conditions map[string]bool) {
	t.Helper()
	for name, holds := range conditions {
		if !holds {
			t.Errorf("%s is wrong in %+v", name, got)
		}
	}
}

func TestHelmRejectsInvalidValues(t *testing.T) {
	for _, c := range []struct{ values, want string }{
		{"image: {repository: registry.example/klatch}", "image.tag is not set"},
		{"image: {repository: klatch, tag: 1.10}", "image.tag must be quoted"},
		{"image: {tag: '1.0'}", "image.repository is not set"},
		{"replicas: 5", "replicas"},
		{"replicaCount: null", "replicaCount"},
		{"checkSettings: null", "checkSettings"},
		{"persistence: {storageClas: fast}", "storageClas"},
		{"serviceMonitor: {enabled: 'false'}", "boolean"},
		{"bootstrap: {expect: 0}", "expect"},
		{"role: proxy", "proxy.listen"},
		{"settings: {store.url: 'postgres://db/klatch'}", "move store.url"},
		{"settings: {store: {url: 'postgres://db/klatch'}}", "move store.url"},
		{"store: {url: 'sqlite:klatch.db'}", "pattern"},
		{"store: {user: klatch}", "without store.url"},
		{"store: {url: 'postgres://db/klatch', caSecret: {name: db}}", "unless store.url names"},
		{"autoscaling: {enabled: true}", "autoscaling needs store.url"},
		{"backup: {existingClaim: shared}", "without backup.every"},
		{databaseValues + "backup: {every: 1h}", "needs backup.existingClaim"},
		{"recovery: {pod: klatch-0}", "needs replicaCount=0"},
		{"replicaCount: 0\nrecovery: {pod: data-klatch-0}", "such as klatch-0"},
		{databaseValues + "recovery: {pod: klatch-0}", "only for the embedded store"},
		{"serviceAccount: {create: false, annotations: {a: b}}", "without serviceAccount.create"},
	} {
		if _, err := render(t, c.values); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("render(%s) = %v, want an error with %q", c.values, err, c.want)
		}
	}
}

func TestHelmDependsOnlyOnValues(t *testing.T) {
	if first, second := mustRender(t, ""), mustRender(t, ""); !reflect.DeepEqual(first, second) {
		t.Errorf("second render = %+v, want %+v", second, first)
	}
	if out, err := exec.Command("grep", "-rw", "lookup", chart).CombinedOutput(); len(out) > 0 {
		t.Errorf("grep = %s, %v; want no lookup, which finds nothing under helm template", out, err)
	}
}

func TestHelmOmitsWhatIsTurnedOff(t *testing.T) {
	r := mustRender(t, `
existingSecret: mine
checkSettings: false
serviceMonitor: {enabled: false}
serviceAccount: {create: false}
podDisruptionBudget: {enabled: false}
`)
	want := "ConfigMap/klatch Service/klatch Service/klatch-nodes StatefulSet/klatch Pod/" + r.pods[0].Name
	if got := strings.Join(r.names, " "); got != want {
		t.Errorf("objects = %s, want %s", got, want)
	}
}

func TestHelmHookMayOnlyCreateSecrets(t *testing.T) {
	want := []rbac.PolicyRule{{APIGroups: []string{""}, Resources: []string{"secrets"}, Verbs: []string{"create"}}}
	if got := mustRender(t, "").role.Rules; !reflect.DeepEqual(got, want) {
		t.Errorf("rules = %v, want %v", got, want)
	}
}

// runCheck runs the command of the Job that checks the settings. As in its pod, the nodes' files do not exist.
func (r *release) runCheck() error {
	if r.check.Name == "" {
		return nil
	}
	container := r.check.Spec.Template.Spec.Containers[0]
	cmd := exec.Command(klatchBinary, container.Args...)
	cmd.Args[slices.Index(cmd.Args, "/etc/klatch/klatch.yaml")] = "/dev/stdin"
	cmd.Stdin = strings.NewReader(r.checked.Data["klatch.yaml"])
	for _, v := range container.Env {
		if v.Name == "KLATCH_ADVERTISE" {
			v.Value = "10.0.0.2"
		}
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	_, err := output(cmd)
	return err
}

func TestHelmChecksSettings(t *testing.T) {
	const typo = "settings: {session.idel: 2h}\n"
	const passes = "<nil>"
	for _, c := range []struct{ values, want string }{
		{typo, "session.idel"},
		{typo + "existingSecret: mine", "session.idel"},
		{typo + "checkSettings: false", passes},
		{"settings: {session.idle: soon}", "session.idle"},
		{"extraEnv: [{name: KLATCH_SESSION_IDEL, value: 2h}]", "KLATCH_SESSION_IDEL"},
		{"store: {url: 'couchbases://db/klatch?ca-file=/ca&scoep=a'}", "scoep"},
		{"store: {url: 'etcds://db:2379/klatch?cacert=/ca&cert=/cert&key=/key'}", passes},
		{databaseValues + "extraEnv: [{name: KLATCH_STORE, value: 'postgres://db/k?sslrootcert=/ca'}]", passes},
		{tlsValues + "settings: {session.idle: 2h, store.key-file: /key}", passes},
	} {
		r := mustRender(t, c.values)
		if got := fmt.Sprint(r.runCheck()); !strings.Contains(got, c.want) {
			t.Errorf("%q: check = %s, want %s", c.values, got, c.want)
		}
	}
}

func TestHelmKeepsSidecarsOutOfPodsThatMustFinish(t *testing.T) {
	r := mustRender(t, `
replicaCount: 0
recovery: {pod: klatch-1}
podLabels: {sidecar.istio.io/inject: "true"}
podAnnotations: {linkerd.io/inject: enabled}
`)
	pods := []core.PodTemplateSpec{r.nodes.Spec.Template, r.check.Spec.Template, r.hook.Spec.Template}
	for _, pod := range r.pods {
		pods = append(pods, core.PodTemplateSpec{ObjectMeta: pod.ObjectMeta})
	}
	got := map[string]string{}
	for _, pod := range pods {
		component := pod.Labels["app.kubernetes.io/component"]
		got[component] = pod.Labels["sidecar.istio.io/inject"] + " " + pod.Annotations["linkerd.io/inject"]
	}
	const on, off = "true enabled", "false disabled"
	want := map[string]string{"nodes": on, "test": on, "check": off, "secret": off, "recovery": off}
	if !maps.Equal(got, want) {
		t.Errorf("injection = %v, want %v", got, want)
	}
}

func TestHelmRenamesImmutableObjectsThatChange(t *testing.T) {
	before := mustRender(t, "")
	for _, values := range []string{"image: {repository: klatch, tag: '2.0'}", "priorityClassName: high"} {
		after := mustRender(t, values)
		if after.hook.Name == before.hook.Name || after.check.Name == before.check.Name ||
			after.pods[0].Name == before.pods[0].Name {
			t.Errorf("%s: objects = %v, want another Job and Pod than in %v", values, after.names, before.names)
		}
	}
}

func TestHelmBootstrapIgnoresReplicas(t *testing.T) {
	const three = "[klatch-0 klatch-1 klatch-2]"
	for _, c := range []struct {
		values, want, advice string
	}{
		{"", three, ""},
		{"replicaCount: 5", three, ""},
		{"replicaCount: 1", three, "bootstrap.expect=1"},
		{"replicaCount: 5\nbootstrap: {expect: 1}", "[klatch-0]", "bootstrap.expect=3"},
		{"replicaCount: 1\nbootstrap: {expect: 1}", "[klatch-0]", ""},
		{"bootstrap: {enabled: false}", "<nil>", ""},
		{databaseValues + "replicaCount: 1", "<nil>", ""},
	} {
		r := mustRender(t, c.values)
		var settings map[string]any
		check(t, yaml.Unmarshal([]byte(r.settings.Data["klatch.yaml"]), &settings))
		if got := fmt.Sprint(settings["store.bootstrap"]); got != c.want {
			t.Errorf("%q: store.bootstrap = %s, want %s", c.values, got, c.want)
		}
		if regexp.MustCompile(`bootstrap\.expect=\d+`).FindString(r.notes) != c.advice {
			t.Errorf("%q: notes = %s\nwant the advice %q", c.values, r.notes, c.advice)
		}
	}
}

func TestHelmDatabaseChoosesDeployment(t *testing.T) {
	r := mustRender(t, databaseValues+"replicaCount: 1")
	wantAll(t, r, map[string]bool{
		"StatefulSet": r.nodes.Name == "",
		"replicas":    *r.deployment.Spec.Replicas == 1,
		"notes":       !strings.Contains(r.notes, "init"),
	})
	r = mustRender(t, databaseValues+"autoscaling: {enabled: true, maxReplicas: 7}")
	wantAll(t, r, map[string]bool{
		"replicas":    r.deployment.Spec.Replicas == nil,
		"target":      r.autoscaler.Spec.ScaleTargetRef.Name == r.deployment.Name,
		"maxReplicas": r.autoscaler.Spec.MaxReplicas == 7,
	})
}

func TestHelmWorksAsSubchart(t *testing.T) {
	parent := t.TempDir()
	check(t, os.CopyFS(filepath.Join(parent, "charts/klatch"), os.DirFS(chart)))
	check(t, os.WriteFile(filepath.Join(parent, "Chart.yaml"), []byte(`{apiVersion: v2, name: shop, version: 1.0.0,
  dependencies: [{name: klatch, version: "*", alias: myStore, condition: myStore.enabled}]}`), 0o600))
	values := "myStore:\n  enabled: true\n  podSecurityContext: {runAsUser: '', runAsGroup: 0}\n  " + imageValues
	check(t, os.WriteFile(filepath.Join(parent, "values.yaml"), []byte(values), 0o600))
	long := strings.Repeat("a", 53) // Helm's limit
	for name, want := range map[string]string{"shop": "shop-mystore", long: long[:47]} {
		r, err := renderChart(t, name, parent, "global: {team: web}")
		check(t, err)
		for _, object := range r.names {
			if _, got, _ := strings.Cut(object, "/"); !strings.HasPrefix(got, want) || len(got) > 63 {
				t.Errorf("got %s, want a name of up to 63 characters that starts with %s", object, want)
			}
		}
		if got := r.nodes.Spec.Template.Spec.SecurityContext; got.RunAsUser != nil || *got.RunAsGroup != 0 {
			t.Errorf("security context = %v, want no user, and group 0", got)
		}
		settings := r.settings.Data["klatch.yaml"]
		wantAll(t, settings, map[string]bool{
			"join":            strings.Contains(settings, "join: "+want+"-nodes"),
			"store.bootstrap": strings.Contains(settings, "- "+want+"-0"),
		})
	}
}

func TestHelmVersionLabelOmitsDigest(t *testing.T) {
	r, err := render(t, "image: {repository: klatch, tag: '1.0@sha256:abcd'}")
	if got := r.nodes.Labels["app.kubernetes.io/version"]; got != "1.0" || err != nil {
		t.Errorf("version label = %q, %v, want 1.0", got, err)
	}
}

func TestHelmAppliesPlatformValuesToAllPods(t *testing.T) {
	r := mustRender(t, `
replicaCount: 0
recovery: {pod: klatch-1}
podLabels: {team: web, app.kubernetes.io/component: nodes}
podAnnotations: {owner: ann}
priorityClassName: high
imagePullSecrets: [{name: registry}]
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
securityContext: {readOnlyRootFilesystem: false}
affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1}]}}
`)
	pods := []core.PodTemplateSpec{r.nodes.Spec.Template, r.check.Spec.Template, r.hook.Spec.Template}
	for _, pod := range r.pods {
		pods = append(pods, core.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec})
	}
	var components []string
	for _, pod := range pods {
		components = append(components, pod.Labels["app.kubernetes.io/component"])
		security := pod.Spec.SecurityContext
		wantAll(t, &pod, map[string]bool{
			"podLabels":          pod.Labels["team"] == "web",
			"podAnnotations":     pod.Annotations["owner"] == "ann",
			"priorityClassName":  pod.Spec.PriorityClassName == "high",
			"imagePullSecrets":   len(pod.Spec.ImagePullSecrets) == 1,
			"podSecurityContext": security.RunAsUser == nil && security.FSGroup == nil && *security.RunAsNonRoot,
			"securityContext":    !*pod.Spec.Containers[0].SecurityContext.ReadOnlyRootFilesystem,
			"nodeAffinity":       pod.Spec.Affinity.NodeAffinity != nil,
		})
	}
	if want := []string{"nodes", "check", "secret", "recovery", "test"}; !slices.Equal(components, want) {
		t.Errorf("components = %v, want %v, so that the Services select only nodes", components, want)
	}
}

func TestHelmPassesObjectOptions(t *testing.T) {
	r := mustRender(t, `
service: {type: LoadBalancer, annotations: {internal: "true"}}
serviceAccount: {name: sessions, annotations: {role: backup}}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
podDisruptionBudget: {minAvailable: 60%}
persistence: {size: 20Gi, storageClass: fast}
readinessProbe: {periodSeconds: 7}
livenessProbe: {failureThreshold: 9}
`)
	pod := r.nodes.Spec.Template.Spec
	claim := r.nodes.Spec.VolumeClaimTemplates[0].Spec
	spread := pod.TopologySpreadConstraints[0]
	wantAll(t, r, map[string]bool{
		"service":        r.services[0].Spec.Type == "LoadBalancer" && r.services[0].Annotations["internal"] == "true",
		"serviceAccount": pod.ServiceAccountName == "sessions" && r.accounts[0].Annotations["role"] == "backup",
		"monitor labels": strings.Count(fmt.Sprint(r.monitor, r.rules), "release:prometheus") == 2,
		"budget":         r.budget.Spec.MinAvailable.String() == "60%" && r.budget.Spec.MaxUnavailable == nil,
		"persistence":    claim.Resources.Requests.Storage().String() == "20Gi" && *claim.StorageClassName == "fast",
		"readinessProbe": pod.Containers[0].ReadinessProbe.PeriodSeconds == 7,
		"livenessProbe":  pod.Containers[0].LivenessProbe.FailureThreshold == 9,
		"zones":          maps.Equal(spread.LabelSelector.MatchLabels, r.nodes.Spec.Selector.MatchLabels),
	})
}

// A rule without sources would admit everyone.
func TestHelmNetworkPolicyAdmitsOnlyListedSources(t *testing.T) {
	for lists, want := range map[string]string{
		"clients: []": "7946/TCP:1 7946/UDP:1 7070/TCP:1 6380/TCP:1",
		"admin: [{podSelector: {}}], peers: [{podSelector: {}}]": "7946/TCP:2 7946/UDP:2 7070/TCP:2 6380/TCP:2 " +
			"7071/TCP:1",
	} {
		r := mustRender(t, "settings: {redis.listen: ':6380'}\nnetworkPolicy: {enabled: true, "+lists+"}")
		var got []string
		for _, rule := range r.network.Spec.Ingress {
			for _, port := range rule.Ports {
				got = append(got, fmt.Sprintf("%s/%s:%d", port.Port, *port.Protocol, len(rule.From)))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: sources per port = %v, want %s", lists, got, want)
		}
	}
}

func TestHelmPassesPodOptions(t *testing.T) {
	pod := mustRender(t, `
tls: {existingSecret: klatch-tls}
serviceMonitor: {enabled: true}
imagePullSecrets: [{name: registry}]
settings: {proxy.listen: "0.0.0.0:8080", origin.url: "http://shop", redis.listen: "0.0.0.0:6380"}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}
extraEnv: [{name: GOGC, value: "200"}]
extraVolumes: [{name: key, secret: {secretName: store-key}}]
extraVolumeMounts: [{name: key, mountPath: /key}]
`).nodes.Spec.Template.Spec
	node := pod.Containers[0]
	wantAll(t, &pod, map[string]bool{
		"nodeSelector": pod.NodeSelector["disk"] == "ssd",
		"tolerations":  len(pod.Tolerations) == 1,
		"affinity":     pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil,
		"extraEnv":     slices.Contains(node.Env, core.EnvVar{Name: "GOGC", Value: "200"}),
		"extraVolumes": slices.ContainsFunc(pod.Volumes, func(v core.Volume) bool { return v.Name == "key" }),
		"extraVolumeMounts": slices.ContainsFunc(node.VolumeMounts, func(m core.VolumeMount) bool {
			return m.Name == "key" && m.MountPath == "/key"
		}),
	})
}

func TestHelmGracePeriodCoversTheHandover(t *testing.T) {
	for values, want := range map[string]int64{
		"": 60, "settings: {drain-grace: 1m30s}": 140, "settings: {drain-grace: 0}": 50,
	} {
		if got := *mustRender(t, values).nodes.Spec.Template.Spec.TerminationGracePeriodSeconds; got != want {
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
		probe := mustRender(t, values).nodes.Spec.Template.Spec.Containers[0].ReadinessProbe.HTTPGet
		if got := probe.Port.String() + probe.Path; got != want {
			t.Errorf("%q: the probe requests %s, want %s", values, got, want)
		}
	}
}

func TestHelmMonitorVerifiesTheNodes(t *testing.T) {
	got := fmt.Sprint(mustRender(t, monitorValues+tlsValues).monitor["spec"])
	want := "tlsConfig:map[ca:map[secret:map[key:ca.crt name:certs]] serverName:klatch-nodes]"
	if !strings.Contains(got, want) {
		t.Errorf("ServiceMonitor = %s, want it to contain %s", got, want)
	}
}

func TestHelmSchedulesBackups(t *testing.T) {
	for values, dir := range map[string]string{
		"backup: {every: 6h}":                        "/var/lib/klatch/backups",
		"backup: {every: 6h, existingClaim: shared}": "/backup",
	} {
		r := mustRender(t, values)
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
	r := mustRender(t, "")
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

func TestHelmAcceptsTheGuidesValues(t *testing.T) {
	guide, err := os.ReadFile(filepath.Join(repository, "docs/operations/kubernetes.md"))
	check(t, err)
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
	if len(blocks) == 0 {
		t.Fatal("found no values in the guide")
	}
	ca := testcert.New(t)
	for _, block := range blocks {
		values := block[1]
		if strings.HasPrefix(values, "autoscaling:") {
			values += databaseValues
		}
		r := mustRender(t, values)
		if err := r.runCheck(); err != nil {
			t.Errorf("%s: the check fails: %v", values, err)
		}
		settings := r.settings.Data["klatch.yaml"]
		cmd := exec.Command(klatchBinary, "serve", "--print-config", "--config", "/dev/stdin")
		cmd.Stdin = strings.NewReader(strings.ReplaceAll(settings, "/run/secrets/store/ca.crt", ca.File))
		cmd.Env = []string{"KLATCH_SECRET_FILE=cluster_secret", "KLATCH_ADVERTISE=10.0.0.2"}
		if _, err := output(cmd); err != nil {
			t.Errorf("%s: %v", values, err)
		}
	}
}
