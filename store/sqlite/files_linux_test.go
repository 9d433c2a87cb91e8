package sqlite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ncruces/go-sqlite3"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func contentOf(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, ignoreNotExist(err))
	return content
}

func openAt(t *testing.T, path string) *Store {
	t.Helper()
	s, err := Open(t.Context(), Options{Path: path})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// putBatch writes 20 records named after batch in one transaction.
func putBatch(t *testing.T, s *Store, batch string) error {
	var changes []store.Change
	for i := range 20 {
		key := proto.NewKey("t", proto.KindSession, fmt.Sprint(batch, "-", i))
		changes = append(changes, store.Change{
			Verb: store.Put, Key: key, Value: bytes.Repeat([]byte(batch), 100),
			PutOptions: store.PutOptions{TTL: store.Forever},
		})
	}
	_, err := s.Transact(t.Context(), changes)
	return err
}

// batchesAt returns the names of the batches in the store at path, in alphabetical order. It fails the test if the
// store is corrupt or a batch is incomplete.
func batchesAt(t *testing.T, path string) (batches string, err error) {
	t.Helper()
	counts := map[string]int{}
	var names []string
	err = connector(path).Check(t.Context(), func(key proto.Key, _ []byte, fault error) {
		if errors.Is(fault, store.ErrSetAside) {
			return
		}
		if fault != nil {
			t.Errorf("Check(%s) reports %v, want no fault", path, fault)
		}
		name, _, _ := strings.Cut(key.ID, "-")
		if counts[name]++; counts[name] == 1 {
			names = append(names, name)
		}
	})
	for name, count := range counts {
		if count != 20 {
			t.Errorf("batch %s has %d records, want 20", name, count)
		}
	}
	return strings.Join(names, " "), err
}

// image holds the contents of a store's files, by suffix.
type image map[string][]byte

func imageOf(t *testing.T, path string) image {
	return image{
		"": contentOf(t, path), logSuffix: contentOf(t, path+logSuffix), indexSuffix: contentOf(t, path+indexSuffix),
	}
}

// scene is a store with the batches a, b and c. Unless it is stopped, c is only in the log.
type scene struct {
	path    string
	running []*Store
	sources map[string]image // replacements for the store's files
}

// sourceBatches are the batches in the database file of each source. A foreign database has none.
var sourceBatches = map[string]string{"older": "a", "vacuumed": "a b c", "fork": "a f", "other": "x", "foreign": ""}

func newScene(t *testing.T, state string, shared map[string]image) scene {
	c := scene{path: filepath.Join(t.TempDir(), "data", "klatch.db"), sources: map[string]image{}}
	for name, files := range shared {
		c.sources[name] = files
	}
	must(t, os.Mkdir(filepath.Dir(c.path), dirMode), os.WriteFile(c.path, shared["older"][""], fileMode))
	s := openAt(t, c.path)
	must(t, putBatch(t, s, "b"), putBatch(t, s, "c"))
	vacuumed := filepath.Join(t.TempDir(), "vacuumed.db")
	must(t, s.writer.tx.conn.Exec("VACUUM INTO '"+vacuumed+"'"))
	converted := contentOf(t, vacuumed)
	converted[18], converted[19] = 2, 2 // WAL mode, as after klatch store check
	c.sources["vacuumed"] = image{"": converted}
	switch state {
	case "running":
		c.running = []*Store{s}
	case "two running":
		c.running = []*Store{s, openAt(t, c.path)}
	case "killed":
		left := imageOf(t, c.path)
		must(t, s.Close())
		for suffix, content := range left {
			must(t, os.WriteFile(c.path+suffix, content, fileMode))
		}
	case "stopped":
		must(t, s.Close())
	}
	return c
}

// sharedSources returns the files of other databases, each taken while it was open and had a write in its log.
func sharedSources(t *testing.T) map[string]image {
	take := func(from []byte, batch string) image {
		path := filepath.Join(t.TempDir(), "klatch.db")
		must(t, os.WriteFile(path, from, fileMode))
		s := openAt(t, path)
		must(t, putBatch(t, s, batch), putBatch(t, s, batch)) // the first commit is checkpointed
		return imageOf(t, path)
	}
	older := take(nil, "a")
	path := filepath.Join(t.TempDir(), "foreign.db")
	foreign, err := sqlite3.Open(path)
	must(t, err)
	defer foreign.Close()
	must(t, foreign.Exec(`CREATE TABLE t (x); PRAGMA journal_mode = WAL; INSERT INTO t VALUES (zeroblob(20000))`))
	return map[string]image{
		"older": older, "fork": take(older[""], "f"), "other": take(nil, "x"), "foreign": imageOf(t, path),
	}
}

// tamper applies action to the file with the given suffix. It reports false if the combination is not applicable.
func (c scene) tamper(t *testing.T, suffix, action, source string) bool {
	target, content := c.path+suffix, c.sources[source][suffix]
	if suffix == journalSuffix {
		content = c.sources[source][logSuffix]
	}
	info, err := os.Stat(target)
	if source == "" && err != nil || source != "" && content == nil {
		return false
	}
	switch action {
	case "rename over":
		must(t, os.WriteFile(target+".new", content, fileMode), os.Rename(target+".new", target))
	case "copy over":
		must(t, os.WriteFile(target, content, fileMode))
	case "delete":
		must(t, os.Remove(target))
	case "empty":
		must(t, os.Truncate(target, 0))
	case "halve":
		must(t, os.Truncate(target, info.Size()/2))
	}
	return true
}

// writeMeanwhile makes each running Store write, and returns the batches that were acknowledged.
func (c scene) writeMeanwhile(t *testing.T) (acknowledged string) {
	for i, s := range c.running {
		batch := fmt.Sprint("m", i)
		if err := putBatch(t, s, batch); err == nil {
			acknowledged += " " + batch
		} else if !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("write after the change = %v, want nil or ErrUnavailable", err)
		}
	}
	return acknowledged
}

func (c scene) stop(t *testing.T) {
	for _, s := range c.running {
		must(t, s.Close())
	}
}

var sceneStates = []string{"running", "two running", "killed", "stopped"}

// TestFilesChangedByOperator applies each change to each file in each state of the store, while a command opens it.
func TestFilesChangedByOperator(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	shared := sharedSources(t)
	changes := [][2]string{{"delete"}, {"empty"}, {"halve"}}
	for source := range sourceBatches {
		changes = append(changes, [2]string{"rename over", source}, [2]string{"copy over", source})
	}
	for _, state := range sceneStates {
		for _, suffix := range []string{"", logSuffix, indexSuffix, journalSuffix} {
			for _, change := range changes {
				action, source := change[0], change[1]
				if suffix != "" && source == "vacuumed" || suffix == journalSuffix && source != "other" ||
					state == "two running" && source != "" && source != "older" {
					continue
				}
				t.Run(fmt.Sprintf("%s/db%s/%s %s", state, suffix, action, source), func(t *testing.T) {
					c := newScene(t, state, shared)
					original := contentOf(t, c.path)
					switch {
					case !c.tamper(t, suffix, action, source):
					case suffix == "":
						c.checkDatabaseChange(t, source, original)
					default:
						inPlace := action != "delete" && action != "rename over"
						// The operator has destroyed the only copy of c, unless a process still has the log open.
						logDestroyed := suffix == logSuffix && (state == "killed" || c.running != nil && inPlace)
						c.checkSideFileChange(t, logDestroyed)
					}
				})
			}
		}
	}
}

func (c scene) checkDatabaseChange(t *testing.T, source string, original []byte) {
	placed := contentOf(t, c.path)
	if got := c.writeMeanwhile(t); got != "" {
		t.Errorf("acknowledged%s into a file that is no longer the store, want no write", got)
	}
	want := sourceBatches[source]
	for _, when := range []string{"meanwhile", "after Close"} {
		if got, err := batchesAt(t, c.path); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: batches = %q, %v, want %q", when, got, err, want)
		}
		c.stop(t)
		if !bytes.Equal(contentOf(t, c.path), placed) {
			t.Fatalf("%s: the operator's file was modified, want it unchanged", when)
		}
	}
	if want != "" {
		s := openAt(t, c.path)
		must(t, putBatch(t, s, "y"), putBatch(t, s, "z"), s.Close())
	}
	must(t, os.WriteFile(c.path, original, fileMode))
	if got, err := batchesAt(t, c.path); got != "a b c" || err != nil {
		t.Errorf("with the original database back: batches = %q, %v, want a b c", got, err)
	}
}

func (c scene) checkSideFileChange(t *testing.T, logDestroyed bool) {
	want := "a b c"
	if logDestroyed {
		want = "a b"
	}
	want += c.writeMeanwhile(t)
	next := openAt(t, c.path)
	must(t, putBatch(t, next, "y"), putBatch(t, next, "z"))
	c.stop(t) // must leave the files of next alone
	must(t, putBatch(t, next, "zz"))
	if got, err := batchesAt(t, c.path); got != want+" y z zz" || err != nil {
		t.Errorf("batches = %q, %v, want %s y z zz", got, err, want)
	}
}

// TestFilesMovedAwayAndBack moves a file or the directory away, lets other programs use the path, and moves it back.
func TestFilesMovedAwayAndBack(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	shared := sharedSources(t)
	for _, state := range sceneStates {
		for _, target := range []string{"klatch.db", "klatch.db-shm", "."} {
			for _, meanwhile := range []string{"check", "new store", "other file system"} {
				t.Run(fmt.Sprintf("%s/%s/%s", state, target, meanwhile), func(t *testing.T) {
					c := newScene(t, state, shared)
					path, away := filepath.Join(filepath.Dir(c.path), target), filepath.Join(t.TempDir(), "away")
					if os.Rename(path, away) != nil {
						return // a stopped store has no index
					}
					want := "a b c" + c.writeMeanwhile(t)
					switch meanwhile {
					case "check":
						_, _ = batchesAt(t, c.path) // fails without the database
					case "new store":
						s := openAt(t, c.path)
						must(t, putBatch(t, s, "c"), putBatch(t, s, "c"), s.Close())
					default: // the files come back with new inodes
						if target == "." {
							must(t, os.CopyFS(away+"2", os.DirFS(away)))
						} else {
							must(t, os.WriteFile(away+"2", contentOf(t, away), fileMode))
						}
						away += "2"
					}
					must(t, os.RemoveAll(path), os.Rename(away, path))
					want += c.writeMeanwhile(t)
					for _, when := range []string{"when it is back", "after Close"} {
						if got, err := batchesAt(t, c.path); got != want || err != nil {
							t.Errorf("%s: batches = %q, %v, want %q", when, got, err, want)
						}
						c.stop(t)
					}
				})
			}
		}
	}
}

func TestCommitIntoReplacedFileIsNotAcknowledged(t *testing.T) {
	s := openInternal(t)
	s.writer.tx.conn.CommitHook(func() bool { return os.Remove(s.path) == nil })
	if err := putBatch(t, s, "a"); !errors.Is(err, store.ErrAmbiguous) || errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Transact = %v, want only ErrAmbiguous", err)
	}
}

func TestCheckReportsOrphanedLog(t *testing.T) {
	c := newScene(t, "killed", sharedSources(t))
	c.tamper(t, "", "rename over", "other")
	var reports []error
	must(t, connector(c.path).Check(t.Context(), func(_ proto.Key, _ []byte, fault error) {
		if fault != nil {
			reports = append(reports, fault)
		}
	}))
	logs := strayLogs(c.path)
	if len(logs) != 1 || len(reports) != 1 || !strings.Contains(reports[0].Error(), logs[0]) {
		t.Errorf("Check reports %v for the stray logs %v, want one report that names the one log", reports, logs)
	}
}

// Checkpoints by one Store must not look like tampering to the others.
func TestFilesSurviveCheckpointsOfOtherStores(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "klatch.db")
	done := make(chan error)
	for i := range 3 {
		s := openAt(t, path)
		go func() {
			var err error
			for n := 0; n < 100 && err == nil; n++ {
				_, err = putInternal(s, fmt.Sprint(i, "-", n), 200<<10, store.Any)
				if err == nil {
					_, _, err = s.Locate()
				}
			}
			done <- err
		}()
	}
	for range 3 {
		if err := <-done; err != nil {
			t.Errorf("write or Locate = %v, want nil", err)
		}
	}
}
