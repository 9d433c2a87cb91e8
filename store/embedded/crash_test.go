package embedded_test

import (
	"os"
	"testing"

	"klatch/internal/testkit"
	"klatch/store/embedded"
)

func TestWritesThatAreOnlyInTheWALSurviveACrash(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	for name, repair := range map[string]func(*testNode){
		"restart": func(*testNode) {},
		"recover": (*testNode).recover,
	} {
		t.Run(name, func(t *testing.T) {
			n := newCluster(t).node("n1")
			n.open()
			n.awaitPut("a", "committed")
			n.close()
			database, err := os.ReadFile(embedded.DatabaseFile(n.dir))
			if err != nil {
				t.Fatal(err)
			}
			n.open()
			n.awaitPut("a", "logged")
			n.close()
			if err := os.WriteFile(embedded.DatabaseFile(n.dir), database, 0o600); err != nil {
				t.Fatal(err)
			}

			repair(n)
			n.open()
			n.want("a", "logged")
		})
	}
}
