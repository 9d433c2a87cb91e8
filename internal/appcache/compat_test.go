package appcache

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
	"klatch/store"
)

var generate = flag.String("generate", "", "first write the fixture of this `release` from the current code")

// fixtureOf returns the file with the store's records after a release's last node has stopped. The saved values expire,
// so they are read in virtual time, unlike the other fixtures in that directory.
func fixtureOf(release string) string {
	return filepath.Join("../../test/compat/testdata", release, "caches.json")
}

func TestSavedValuesOfReleasesOpen(t *testing.T) {
	if *generate != "" {
		synctest.Test(t, func(t *testing.T) { writeFixture(t, fixtureOf(*generate)) })
	}
	files, err := filepath.Glob(fixtureOf("*"))
	if len(files) == 0 {
		t.Fatalf("found no fixtures (%v), want one for each release since 0.5.0", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(filepath.Dir(file)), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startOnFixture(t, file)
				n.begin().write(Add, keyScope("lock"), "second", "exists")
				n.begin().write(Incr, keyScope("count"), "1", "42")
				n.begin().want(keyScope("loaded"), "uuid")
				n.begin().want(keyScope("tagged"), "green")
				if got := n.begin().item(keyScope("lock"), false); got.TTL > 6*60_000 || got.TTL < 5*60_000 {
					t.Errorf("get = %+v, want its TTL to have run on", got)
				}
				n.c.invalidate(0, teaTag)
				n.begin().wantMiss(keyScope("tagged"))
			})
		})
	}
}

func writeFixture(t *testing.T, file string) {
	c := newCluster(t, 1, 16<<20)
	c.invalidate(0, teaTag)
	c.begin(0).write(Add, keyScope("lock"), "first", "stored")
	c.begin(0).write(Set, keyScope("count"), "41", "stored")
	c.begin(0).write(Set, keyScope("tagged"), "green", "stored", teaTag)
	c.begin(0).fill(keyScope("loaded"), "uuid")
	c.nodes[0].leave()
	records := map[string][]byte{}
	err := store.Snapshot(t.Context(), c.store, func(key proto.Key, value []byte, _ time.Time) error {
		records[key.Wire()] = slices.Clone(value)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.MarshalIndent(records, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

// startOnFixture starts a node four and a half minutes after the fixture's node has stopped.
func startOnFixture(t *testing.T, file string) *testNode {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var records map[string][]byte
	if err := json.Unmarshal(text, &records); err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, 0, 16<<20)
	for name, value := range records {
		key, err := proto.ParseKey(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.store.Put(t.Context(), key, value, store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(4*time.Minute + 30*time.Second)
	n := c.join()
	c.settle()
	return n
}
