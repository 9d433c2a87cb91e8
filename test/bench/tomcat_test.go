//go:build e2e && linux

package bench

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"text/template"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

// service is the data of one element in testdata/tomcat/server.xml.tmpl.
type service struct {
	Kind, Store string
	Port, Route string
	Own, Peer   string   // the ports for replication between the Tomcats
	Members     []string // the same, in an order that both agree on
}

// BenchmarkTomcat compares session managers in two Tomcats behind Apache. Each manager and routing mode has its own
// service in the same two JVMs, so that the code that they have in common is compiled equally well for all.
func BenchmarkTomcat(b *testing.B) {
	single, singlePIDs := startDurableRedis(b, 0)
	replicated, replicatedPIDs := startDurableRedis(b, 2)
	one, three := startKlatch(b, 1), startKlatch(b, 3)
	managers := []struct {
		name, kind, store string
		pids              []int
	}{
		{"Spring Session on Redis", "redis", testcluster.Port(single), singlePIDs},
		{"The same, 2 replicas", "redis", testcluster.Port(replicated), replicatedPIDs},
		{"klatch, 1 node", "klatch", nodeURLs(one), pids(one)},
		{"klatch, 3 nodes", "klatch", nodeURLs(three), pids(three)},
		{"Spring Session on Hazelcast", "hazelcast", "", nil},
		{"DeltaManager", "delta", "", nil},
	}
	modes := []string{"sticky", "non-sticky"}
	newPort := func() string { return testcluster.Port(testkit.ReserveAddress(b)) }
	var services [2][]service
	for _, mode := range modes {
		for _, m := range managers {
			members := []string{newPort(), newPort()}
			for i := range services {
				s := service{
					Kind: m.kind, Store: m.store, Port: newPort(),
					Own: members[i], Peer: members[1-i], Members: members,
				}
				if mode == "sticky" {
					s.Route = fmt.Sprint("n", i+1)
				}
				services[i] = append(services[i], s)
			}
		}
	}
	tomcats := startTomcats(b, services)

	var deployments []deployment
	for _, mode := range modes {
		for _, m := range managers {
			i := len(deployments)
			addresses := []string{"127.0.0.1:" + services[0][i].Port, "127.0.0.1:" + services[1][i].Port}
			url := testcluster.StartBalancer(b, "apache", addresses)[mode]
			deployments = append(deployments, deployment{name: m.name, url: url, servers: tomcats, store: m.pids})
		}
	}
	warmUp(b, deployments)
	sizes := []sessionSize{{1, 50}, {4, 50}, typical, {40, 200}} // those of klatch bench sessions --situations
	for i, mode := range modes {
		b.Run(mode, func(b *testing.B) {
			ofMode := deployments[i*len(managers) : (i+1)*len(managers)]
			compareDeployments(b, ofMode, sizes...)
			comparePages(b, ofMode)
		})
	}
}

// assetsPerPage is that of JPetStore's front page.
const assetsPerPage = 15

// comparePages measures whole pages of logged-in users with a large session; see testdata/tomcat/Page.java. A page and
// its assets count as one request.
func comparePages(b *testing.B, deployments []deployment) {
	var contenders []contender
	for _, d := range deployments {
		visitors := make([]visitor, fullLoad)
		for i := range visitors {
			visitors[i] = visitorFrom(b, fmt.Sprint(d.url, "/page/login?user=", i))
		}
		turn := func(b *testing.B, page string) sample {
			return generate(b, loadgen.Workload{Clients: fullLoad, Duration: turnTime}, func(i, _ int) error {
				err := visitors[i].get(d.url+"/page/"+page, nil)
				for asset := 0; asset < assetsPerPage && err == nil; asset++ {
					err = visitors[i].get(d.url+"/style.css", nil)
				}
				return err
			})
		}
		turn(b, "new-view") // to warm up
		contenders = append(contenders, contender{d.name, slices.Concat(d.store, d.servers), turn})
	}
	compare(b, contenders, "read-only", "new-view")
}

// startTomcats starts a Tomcat for each list of services, and returns their process IDs once they replicate.
func startTomcats(b *testing.B, services [2][]service) (pids []int) {
	libraries, classes := testcluster.Binary(b, "alternatives/java"), b.TempDir()
	classPath := libraries + "/*:" + testcluster.Binary(b, "java/tomcat/lib") + "/*"
	check(b, os.CopyFS(classes, os.DirFS("testdata/tomcat")))
	javac := exec.Command("javac", "-cp", classPath, "SpringSession.java", "Page.java")
	javac.Dir = classes
	testcluster.Output(b, javac)
	properties := fmt.Appendf(nil, "common.loader=${catalina.home}/lib/*.jar,${libraries},%s/*.jar,%s,%s\n"+
		"tomcat.util.scan.StandardJarScanFilter.jarsToSkip=*.jar\n",
		libraries, classes, testcluster.Binary(b, "applications/java"))
	serverXML, err := template.ParseFiles("testdata/tomcat/server.xml.tmpl")
	check(b, err)

	var tomcats []*testcluster.Process
	for i, list := range services {
		cmd := applications.Tomcat.Command(b, &applications.Server{Address: "127.0.0.1:0"})
		cmd.Env = append(cmd.Environ(), fmt.Sprint("NAME=n", i+1), "JDK_JAVA_OPTIONS=-Xms1g -Xmx1g")
		var config bytes.Buffer
		check(b, serverXML.Execute(&config, list))
		check(b, os.WriteFile(filepath.Join(cmd.Dir, "conf/server.xml"), config.Bytes(), 0o600))
		check(b, os.WriteFile(filepath.Join(cmd.Dir, "conf/catalina.properties"), properties, 0o600))
		tomcats = append(tomcats, testcluster.Start(b, cmd))
	}
	for _, tomcat := range tomcats {
		tomcat.WaitLog("Server startup in")
		tomcat.WaitLog("(?s)(Replication member added.*){2}") // by the DeltaManager of each mode
		pids = append(pids, tomcat.PID())
	}
	return pids
}
