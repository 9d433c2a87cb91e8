package archive_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/module/backup/internal/archive"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

var ofStore = proto.StoreIDKey("default")

// used returns a store that already has a store ID.
func used(t *testing.T) *memory.Store {
	s := memory.New(memory.Options{})
	put(t, s, ofStore, []byte("the old store"), store.Forever)
	return s
}

// lasting is a store that stays open after a restore. Each write first calls the before hook, if set.
type lasting struct {
	*memory.Store
	before   func(value []byte) error
	capacity int64 // 0 means unlimited
}

func (lasting) Close() error { return nil }

func (l lasting) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if l.before != nil {
		if err := l.before(value); err != nil {
			return 0, err
		}
	}
	return l.Store.Put(ctx, key, value, opts)
}

func (l lasting) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if l.before != nil {
		if err := l.before(nil); err != nil {
			return err
		}
	}
	return l.Store.Delete(ctx, key, cas)
}

func (l lasting) Capacity(context.Context) (int64, error) {
	if l.capacity == 0 {
		return 1 << 40, nil
	}
	return l.capacity, nil
}

func replacer(t *testing.T, s lasting) archive.Restorer {
	return archive.Restorer{
		Open: func(context.Context) (store.Conn, error) { return s, nil },
		Keys: encryption.Off(), Replace: true, SaveTo: filepath.Join(t.TempDir(), "replaced.backup"),
	}
}

func operation(id string) proto.Key { return proto.NewKey("default", proto.KindOperation, id) }

// filled returns a live store with the given records, of a kind that a restore does not re-version.
func filled(t *testing.T, records map[string]string) *memory.Store {
	s := used(t)
	for id, value := range records {
		put(t, s, operation(id), []byte(value), store.Forever)
	}
	return s
}

func recordsOf(t *testing.T, s store.Store) map[string]string {
	t.Helper()
	all := map[string]string{}
	if err := store.Snapshot(t.Context(), s, func(key proto.Key, value []byte, _ time.Time) error {
		if key.Kind != proto.KindNode {
			all[key.ID] = string(value)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

func recordsOfFile(t *testing.T, path string) map[string]string {
	t.Helper()
	file, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	s := memory.New(memory.Options{})
	if _, err := restore(t.Context(), s, file); err != nil {
		t.Fatal(err)
	}
	return recordsOf(t, s)
}

// Kill the restore before each of its writes in turn, and then rerun it.
func TestRestoreReplaceSurvivesInterruptionAtEachWrite(t *testing.T) {
	want := map[string]string{"changed": "old", "deleted": "old", "same": "same"}
	live := map[string]string{"changed": "new", "added": "new", "same": "same"}
	for allowed, finished := int32(0), false; !finished; allowed++ {
		synctest.Test(t, func(t *testing.T) {
			file, s := taken(t, filled(t, want)), filled(t, live)
			var writes atomic.Int32
			first := replacer(t, lasting{Store: s, before: func([]byte) error {
				if writes.Add(1) > allowed {
					return errors.New("killed")
				}
				return nil
			}})
			second := replacer(t, lasting{Store: s})
			_, err := first.Restore(t.Context(), bytes.NewReader(file))
			if finished = err == nil; !finished {
				id := string(get(t, s, ofStore))
				if got := errors.Is(err, archive.ErrUnfinished); got != identity.ID(id).Restoring() {
					t.Errorf("after %d writes: error %q with the store ID %q", allowed, err, id)
				}
				if got := recordsOf(t, s); !maps.Equal(got, live) {
					if _, err := archive.Write(t.Context(), s, time.Now(), new(bytes.Buffer)); err == nil ||
						!identity.ID(id).Restoring() {
						t.Errorf("after %d writes: the partial store %v with the ID %q can be used or backed up",
							allowed, got, id)
					}
				} else if _, err := restore(t.Context(), s, file); allowed < 3 && !errors.Is(err, archive.ErrInUse) {
					t.Errorf("after %d writes: restore without Replace = %v, want %v", allowed, err, archive.ErrInUse)
				}
				if _, err := second.Restore(t.Context(), bytes.NewReader(file)); err != nil {
					t.Fatalf("after %d writes: second restore: %v", allowed, err)
				}
			}
			if got, id := recordsOf(t, s), string(get(t, s, ofStore)); !maps.Equal(got, want) ||
				!strings.HasPrefix(id, "restored-") {
				t.Errorf("after %d writes: records = %v with the ID %q, want %v", allowed, got, id, want)
			}
			if !maps.Equal(recordsOfFile(t, first.SaveTo), live) && !maps.Equal(recordsOfFile(t, second.SaveTo), live) {
				t.Errorf("after %d writes: no file has the replaced records", allowed)
			}
		})
	}
}

// A node attempts a write before each write of the restore. Every accepted write must be in the saved file.
func TestRestoreReplaceStopsWritesOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := map[string]string{"a": "old"}
		file, s := taken(t, filled(t, want)), filled(t, nil)
		put(t, s, ofNode, nil, time.Hour)
		if err := keyregistry.Announce(t.Context(), s, encryption.Off(), ofNode.ID); err != nil {
			t.Fatal(err)
		}
		node := store.WithPin(t.Context(), store.Pin{Tenant: "default", ID: "the old store"})
		var attempts, acknowledged atomic.Int32
		write := func([]byte) error {
			if _, err := s.Put(node, operation(fmt.Sprint(attempts.Add(1))), nil,
				store.PutOptions{TTL: time.Hour}); err == nil {
				acknowledged.Add(1)
			}
			return nil
		}
		r, began := replacer(t, lasting{Store: s, before: write}), time.Now()
		if _, err := r.Restore(t.Context(), bytes.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		_ = write(nil)
		if got := recordsOf(t, s); !maps.Equal(got, want) {
			t.Errorf("records = %v, want %v", got, want)
		}
		if got, want := len(recordsOfFile(t, r.SaveTo)), int(acknowledged.Load()); got != want || want == 0 {
			t.Errorf("saved records = %d, want the %d acknowledged ones", got, want)
		}
		if got := time.Since(began); got < identity.NoticeTime {
			t.Errorf("the restore has ended after %v, want %v for nodes to notice it", got, identity.NoticeTime)
		}
		get(t, s, ofNode)
	})
}

func TestRestoreReplaceDeletesWhatHasExpiredInTheBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := used(t)
		put(t, s, operation("a"), []byte("old"), time.Minute)
		file := taken(t, s)
		put(t, s, operation("a"), []byte("new"), time.Hour)
		time.Sleep(2 * time.Minute)
		if _, err := replacer(t, lasting{Store: s}).Restore(t.Context(), bytes.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		if got := recordsOf(t, s); len(got) != 0 {
			t.Errorf("records = %v, want none", got)
		}
	})
}

// The clock of the node that wrote the replaced records is an hour ahead.
func TestRestoreReplaceRaisesVersionsOfEveryKind(t *testing.T) {
	kinds := map[proto.Key]struct {
		encode  func(proto.Version) []byte
		version func([]byte) proto.Version
	}{
		ofSession: {
			func(v proto.Version) []byte { return (&proto.Session{Version: v, Changed: v}).Encode() },
			func(b []byte) proto.Version { s, _ := proto.DecodeSession(b); return s.Changed },
		},
		ofDocument: {
			func(v proto.Version) []byte { return (&proto.Document{Version: v}).Encode() },
			func(b []byte) proto.Version { d, _ := proto.DecodeDocument(b); return d.Version },
		},
		proto.NewKey("default", kindOfModule, "k"): {encodeVersion, new(versionRule).Version},
		ofUser: {
			func(v proto.Version) []byte { return (&proto.User{Version: v}).Encode() },
			func(b []byte) proto.Version { p, _ := proto.DecodeUser(b); return p.Version },
		},
		proto.TenantLogKey("default"): {
			func(v proto.Version) []byte {
				return (&proto.TenantLog{Version: v, Recent: []*proto.Tenant{{Name: "shop", Version: v}}}).Encode()
			},
			func(b []byte) proto.Version {
				l, _ := proto.DecodeTenantLog(b)
				return min(l.Compacted, l.Recent[0].Version)
			},
		},
		proto.PurgesKey("default"): {
			func(v proto.Version) []byte { return proto.PurgeRecord{Epoch: uint64(v)}.Encode() },
			func(b []byte) proto.Version { r, _ := proto.DecodePurgeRecord(b); return proto.Version(r.Floor) },
		},
	}
	s, seen := used(t), proto.VersionAt(time.Now().Add(time.Hour))
	for key, kind := range kinds {
		put(t, s, key, kind.encode(2), store.Forever)
	}
	file := taken(t, s)
	kinds[proto.PurgesKey("first purged after the backup")] = kinds[proto.PurgesKey("default")]
	for key, kind := range kinds {
		put(t, s, key, kind.encode(seen), store.Forever)
	}
	if _, err := replacer(t, lasting{Store: s}).Restore(t.Context(), bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	for key, kind := range kinds {
		if got := kind.version(get(t, s, key)); got <= seen {
			t.Errorf("version of %s = %v, want more than %v", key.Wire(), got, seen)
		}
	}
}

func newKeys(t *testing.T, lines ...string) encryption.Keys {
	t.Helper()
	keys, err := encryption.Parse([]byte(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestRestoreReplaceRefusesBeforeAnyChange(t *testing.T) {
	large := map[string]string{"a": strings.Repeat("x", 1<<17)}
	for name, prepare := range map[string]func(*lasting, *archive.Restorer){
		"room for 64 KiB": func(s *lasting, _ *archive.Restorer) { s.capacity = 1 << 16 },
		"largest record": func(s *lasting, _ *archive.Restorer) {
			s.before = func(value []byte) error {
				if len(value) > 1<<16 {
					return store.ErrTooLarge
				}
				return nil
			}
		},
		"use --save-to": func(_ *lasting, r *archive.Restorer) {
			r.SaveTo = filepath.Join(r.SaveTo, "no", "directory")
		},
		"exists": func(_ *lasting, r *archive.Restorer) { r.SaveTo = t.TempDir() },
		"key file of the running nodes": func(s *lasting, _ *archive.Restorer) {
			put(t, s, ofNode, nil, time.Hour)
			put(t, s, proto.NodeIndexKey("default"), proto.NodeIndex{Names: []string{ofNode.ID}}.Encode(), time.Hour)
			if err := keyregistry.Announce(t.Context(), s, newKeys(t, secret.New().Encode()), ofNode.ID); err != nil {
				t.Fatal(err)
			}
		},
	} {
		want := map[string]string{"b": "live"}
		s := lasting{Store: filled(t, want)}
		r := replacer(t, s)
		prepare(&s, &r)
		r.Open = replacer(t, s).Open
		_, err := r.Restore(t.Context(), bytes.NewReader(taken(t, filled(t, large))))
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("Restore = %v, want an error with %q", err, name)
		}
		if got, id := recordsOf(t, s), string(get(t, s, ofStore)); !maps.Equal(got, want) || id != "the old store" {
			t.Errorf("%s: records = %.20v with the ID %q, want no change", name, got, id)
		}
	}
}

// A tampered value must never be rewritten as if it were plaintext. The marker and key ID are left intact: changing
// them would make the value unencrypted or select another key.
func TestCommandsRefuseRecordsThatFailAuthentication(t *testing.T) {
	const intact = 6 + 8
	oldKey, newKey := secret.New().Encode(), secret.New().Encode()
	old, keys := newKeys(t, oldKey), newKeys(t, newKey, oldKey, "none")
	good := old.Encrypt(operation("bad"), []byte("value"))
	forgeries := [][]byte{old.Encrypt(operation("other"), []byte("value"))}
	for i := intact; i < len(good); i += 5 {
		flipped := slices.Clone(good)
		flipped[i] ^= 1
		forgeries = append(forgeries, flipped, good[:i])
	}
	for _, forged := range forgeries {
		from := filled(t, map[string]string{"bad": string(forged), "ok": string(old.Encrypt(operation("ok"), nil))})
		for _, skip := range []bool{false, true} {
			want, records := bulk.ErrCorrupt, 0
			if skip {
				want, records = nil, 1
			}
			restored := used(t)
			r := replacer(t, lasting{Store: restored})
			r.Keys, r.SkipCorrupt = keys, skip
			_, err := r.Restore(t.Context(), bytes.NewReader(taken(t, from)))
			if got := recordsOf(t, restored); !errors.Is(err, want) || len(got) != records || got["bad"] != "" {
				t.Errorf("Restore of %x = %v with %d records, want %v with %d", forged, err, len(got), want, records)
			}
		}
		_, err := bulk.Encrypt(t.Context(), from, keys, func() {})
		if got := get(t, from, operation("bad")); !errors.Is(err, bulk.ErrCorrupt) || !bytes.Equal(got, forged) {
			t.Errorf("Encrypt of %x = %v and %x, want %v and no change", forged, err, got, bulk.ErrCorrupt)
		}
	}
}

func TestRestoreEncryptsPlaintextOnlyWithTheLineNone(t *testing.T) {
	key, s := secret.New().Encode(), used(t)
	file := taken(t, filled(t, map[string]string{"a": "plain"}))
	r := replacer(t, lasting{Store: s})
	r.Keys = newKeys(t, key)
	if _, err := r.Restore(t.Context(), bytes.NewReader(file)); !errors.Is(err, encryption.ErrNoKey) {
		t.Errorf("Restore = %v, want %v", err, encryption.ErrNoKey)
	}
	r.Keys = newKeys(t, key, "none")
	if _, err := r.Restore(t.Context(), bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	if got, err := newKeys(t, key).Decrypt(operation("a"), get(t, s, operation("a"))); string(got) != "plain" {
		t.Errorf("decrypted record = %q, %v, want plain", got, err)
	}
}

func TestWriteWarnsOfUnencryptedCredentials(t *testing.T) {
	key := proto.NewKey("default", kindOfModule, "hash")
	value := []byte("cookie")
	for _, c := range []struct {
		key   proto.Key
		value []byte
		want  string
	}{
		{key, value, "has cookies"},
		{key, newKeys(t, secret.New().Encode()).Encrypt(key, value), ""},
		{ofSession, value, ""},
	} {
		s := used(t)
		put(t, s, c.key, c.value, store.Forever)
		file := taken(t, s)
		got, err := archive.Check(bytes.NewReader(file))
		if err != nil || got.Warning != c.want || bytes.Contains(file, []byte(`"warning"`)) != (c.want != "") {
			t.Errorf("backup of %s: warning %q, %v, want %q, also in the last line", c.key, got.Warning, err, c.want)
		}
	}
}

// kindOfModule is declared as a module would. Its records hold only a version.
const kindOfModule proto.Kind = 'm'

func init() {
	proto.Register(kindOfModule, proto.KindInfo{
		Name: "module", Warning: "has cookies", Restore: versionRule{},
	})
}

func encodeVersion(v proto.Version) []byte { return strconv.AppendUint(nil, uint64(v), 10) }

type versionRule struct{}

func (versionRule) Version(value []byte) proto.Version {
	n, _ := strconv.ParseUint(string(value), 10, 64)
	return proto.Version(n)
}

func (r versionRule) Renew(value []byte, next func(proto.Version) proto.Write) []byte {
	return encodeVersion(next(r.Version(value)).Version)
}
