//go:build e2e && manual

package redis

import (
	"regexp"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// javaInterrupted matches what a kill causes. The libraries subscribe again without telling the application.
var javaInterrupted = regexp.MustCompile(connectionLost.String() +
	`|(Connection|ClosedChannel)Exception|missed the event`)

// TestRedisJava is like TestRedisScenarios, for Spring Session on Jedis and Lettuce, and for Redisson. Each connects
// through HAProxy, and through Sentinel. It needs make tools ALL=1.
func TestRedisJava(t *testing.T) {
	t.Setenv("CLASSPATH", testcluster.Binary(t, "redis-apps/java")+"/*")
	const java = "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC Scenarios.java "
	for _, setup := range []string{"address", "sentinel"} {
		var list []scenario
		for _, client := range []string{"jedis", "lettuce", "redisson"} {
			list = append(list, scenario{name: client, command: java + client + " " + setup})
		}
		t.Run(setup, func(t *testing.T) { runScenarios(t, list, javaInterrupted) })
	}
}
