package couchbase

import (
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/store/storetest"
	"klatch/test/couchbase/caves"
)

// gocaves is an independent mock server, so it can expose mistakes that our own mock shares with the driver. It is slow
// under load, and has been seen to issue the same CAS twice.
func TestConformanceOnGocaves(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	url := caves.Start(t)
	storetest.Run(t, storetest.Harness{
		Open: func(t *testing.T) store.Store {
			o, err := couchbase.ParseURL(url + "?kv-timeout=5s&start-wait=30s")
			if err != nil {
				t.Fatal(err)
			}
			o.User, o.Password = "Administrator", "password"
			return open(t, o)
		},
		Rounding:   2 * time.Second,
		RepeatsCAS: true,
	})
}
