package klatch_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/nodetest"
	"klatch/internal/testkit/simstore"
	"klatch/store/memory"
)

func TestNodeWithATakenNameTellsItsProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := Config{
			Application: "shop", Name: "web", Gossip: "off", Logger: slog.New(slog.DiscardHandler),
			Store: simstore.URL(t, nodetest.StoreLink{Store: fake.NewStore(memory.New(memory.Options{}))}),
		}
		first := nodetest.Open(t, config)
		time.Sleep(time.Second)
		second, err := Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer second.Close()
		testkit.WaitFor(t, time.Second, "the second node, which cannot ask the first, to be ready", second.Ready)

		select {
		case <-second.Done():
		case <-time.After(time.Minute):
			t.Fatal("Done() of the second node is still open, want it closed")
		}
		if err := second.Err(); second.Ready() || err == nil || !strings.Contains(err.Error(), "also named web") {
			t.Errorf("second node: Ready() = %t, Err() = %v, want false and the conflict", second.Ready(), err)
		}
		if !first.Ready() || first.Err() != nil {
			t.Errorf("first node: Ready() = %t, Err() = %v, want true and nil", first.Ready(), first.Err())
		}

		err = first.Close()
		<-first.Done()
		if err != nil || first.Ready() || first.Err() != nil {
			t.Errorf("Close() = %v, then Ready() = %t, Err() = %v, want nil, false, nil",
				err, first.Ready(), first.Err())
		}
	})
}
