package archive_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/module/backup/internal/archive"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// site is an encrypted store in which a test plays the nodes. Each session is named after its user.
type site struct {
	t *testing.T
	*memory.Store
	keys encryption.Keys
}

func inSite(t *testing.T, test func(s site)) {
	synctest.Test(t, func(t *testing.T) { test(site{t, used(t), newKeys(t, secret.New().Encode())}) })
}

func (s site) other() site { return site{s.t, used(s.t), s.keys} }

func sessionOf(user string) proto.Key { return proto.NewKey("default", proto.KindSession, user) }

func recordOf(user string) proto.Key { return proto.NewKey("default", proto.KindUser, user) }

func nextVersion() proto.Version {
	time.Sleep(time.Second)
	return proto.VersionAt(time.Now())
}

func (s site) write(key proto.Key, record interface{ Encode() []byte }) {
	put(s.t, s, key, s.keys.Encrypt(key, record.Encode()), store.Forever)
}

func (s site) read(key proto.Key) []byte {
	stored, _ := s.Get(s.t.Context(), key)
	value, _ := s.keys.Decrypt(key, stored.Value)
	return value
}

func (s site) logIn(users ...string) {
	for _, user := range users {
		v := nextVersion()
		s.write(recordOf(user), &proto.User{Version: v, Epoch: uint64(v), Sessions: []proto.UserSession{{ID: user}}})
		s.write(sessionOf(user), &proto.Session{
			Version: v, Created: v.Time(), LastAccess: v.Time(), User: user, UserEpoch: uint64(v),
		})
	}
}

func (s site) change(user string, change func(*proto.Session)) {
	session, err := proto.DecodeSession(s.read(sessionOf(user)))
	if err != nil {
		s.t.Fatal(err)
	}
	session.Version = nextVersion()
	change(session)
	s.write(sessionOf(user), session)
}

func (s site) remove(key proto.Key) {
	if err := s.Delete(s.t.Context(), key, store.Any); err != nil {
		s.t.Fatal(err)
	}
}

// logOut ends the sessions of the users in endedUsers, each in another way.
func (s site) logOut() {
	s.remove(sessionOf("gone"))
	s.change("buried", func(r *proto.Session) { r.End = &proto.End{At: r.Version, Deleted: true} })
	s.change("rotated", func(r *proto.Session) { r.End = &proto.End{At: r.Version, Successor: "next"} })
	s.change("unbound", func(r *proto.Session) { r.User, r.Unbound = "", r.Version })
	s.write(recordOf("revoked"), &proto.User{Epoch: uint64(nextVersion())})
	s.remove(recordOf("erased"))
}

var endedUsers = []string{"gone", "buried", "rotated", "unbound", "revoked", "erased"}

func (s site) backUp() []byte {
	defer time.Sleep(time.Second)
	time.Sleep(time.Second)
	return taken(s.t, s.Store)
}

func (s site) restorer() archive.Restorer {
	r := replacer(s.t, lasting{Store: s.Store})
	r.Keys = s.keys
	return r
}

// restore returns what the restore has said.
func (s site) restore(r archive.Restorer, file []byte) string {
	s.t.Helper()
	time.Sleep(time.Second) // a backup is named by its time
	var said strings.Builder
	r.Say = func(text string) { said.WriteString(text + "\n") }
	if _, err := r.Restore(s.t.Context(), bytes.NewReader(file)); err != nil {
		s.t.Fatal(err)
	}
	return said.String()
}

// expect checks which users have a live session.
func (s site) expect(want ...string) {
	s.t.Helper()
	var got []string
	err := s.Snapshot(s.t.Context(), func(key proto.Key, stored []byte, _ time.Time) error {
		value, err := s.keys.Decrypt(key, stored)
		if r, _ := proto.DecodeSession(value); key.Kind == proto.KindSession && r != nil && r.End == nil {
			got = append(got, r.User)
		}
		return err
	})
	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); err != nil || !slices.Equal(got, want) {
		s.t.Errorf("logged in: %q, %v, want %q", got, err, want)
	}
}

func (s site) expectSaid(said, want string) {
	s.t.Helper()
	if !strings.Contains(said, want) {
		s.t.Errorf("output = %q, want %q in it", said, want)
	}
}

func TestRestoreKeepsLogoutsAlsoWhenRepeated(t *testing.T) {
	inSite(t, func(s site) {
		s.logIn(append(endedUsers, "ann", "early")...)
		older := s.backUp()
		s.remove(sessionOf("early"))
		file := s.backUp()
		s.logOut()
		s.expectSaid(s.restore(s.restorer(), file), "6 sessions of the backup have ended since, and stay logged out")
		s.expect("ann")
		if user, err := proto.DecodeUser(s.read(recordOf("gone"))); err != nil || len(user.Sessions) != 0 {
			t.Errorf("user = %+v, %v, want no listed session", user, err)
		}
		for _, again := range [][]byte{file, older} {
			s.restore(s.restorer(), again)
			s.expect("ann")
		}
		undo := s.restorer()
		undo.UndoLogouts = true
		s.expectSaid(s.restore(undo, file), "are logged in again")
		s.expect(append(endedUsers, "ann")...)
	})
}

// The store either has had all sessions of the backup, or only an earlier backup of them. The second case includes a
// session that the store has never had, and each a session of a tenant that was removed.
func TestRestoreKeepsLogoutsAfterInterruptionAtEachWrite(t *testing.T) {
	for _, everyone := range []bool{false, true} {
		for _, diverged := range []bool{false, true} {
			for allowed, finished := int32(0), false; !finished; allowed++ {
				inSite(t, func(s site) {
					source, want := s, []string{"ann", "of the shop"}
					if diverged {
						source = s.other()
						s.restore(s.restorer(), source.backUp())
						source.logIn("new")
						want = append(want, "new")
					}
					source.logIn(append(endedUsers, "ann")...)
					source.write(proto.NewKey("shop~0", proto.KindSession, "a"), &proto.Session{User: "of the shop"})
					source.write(proto.NewKey("shop~0", proto.KindUser, "of the shop"), &proto.User{})
					tenants := &proto.TenantLog{Recent: []*proto.Tenant{{Name: "shop"}}}
					source.write(proto.TenantLogKey("default"), tenants)
					file := source.backUp()
					if diverged {
						for _, user := range append(endedUsers, "ann") {
							put(s.t, s, sessionOf(user), get(s.t, source, sessionOf(user)), store.Forever)
							put(s.t, s, recordOf(user), get(s.t, source, recordOf(user)), store.Forever)
						}
						want = append(want, "gone", "erased") // their absence proves nothing
					} else {
						s.remove(proto.NewKey("shop~0", proto.KindSession, "a"))
						s.remove(proto.TenantLogKey("default"))
					}
					s.logOut()
					if everyone {
						s.write(proto.TenantEpochKey("default"), &proto.TenantEpoch{Version: nextVersion()})
						want = []string{"of the shop"}
					}
					var writes atomic.Int32
					first := replacer(s.t, lasting{Store: s.Store, before: func([]byte) error {
						if writes.Add(1) > allowed {
							return errors.New("killed")
						}
						return nil
					}})
					first.Keys = s.keys
					_, err := first.Restore(s.t.Context(), bytes.NewReader(file))
					if finished = err == nil; !finished {
						s.restore(s.restorer(), file)
					}
					s.t.Logf("everyone: %v, diverged: %v, after %d writes", everyone, diverged, allowed)
					s.expect(want...)
				})
			}
		}
	}
}

func TestRestoreOfReplacedRecordsBringsBackTheLaterSessions(t *testing.T) {
	inSite(t, func(s site) {
		s.logIn("ann", "bob")
		file := s.backUp()
		s.logIn("later")
		s.change("bob", func(*proto.Session) {})
		first := s.restorer()
		s.restore(first, file)
		s.expect("ann", "bob")
		s.remove(sessionOf("bob"))
		s.expectSaid(s.restore(s.restorer(), readFile(s.t, first.SaveTo)), "warning: 1 sessions are restored")
		s.expect("ann", "later")
	})
}

func TestRestoreBringsBackWhatTheStoreHasLost(t *testing.T) {
	t.Run("another store", func(t *testing.T) {
		inSite(t, func(s site) {
			s.logIn("ann")
			file, other := s.backUp(), s.other()
			other.backUp()
			other.logIn("ann") // a later epoch, of another Ann
			other.remove(sessionOf("ann"))
			other.write(proto.TenantEpochKey("default"), &proto.TenantEpoch{Version: nextVersion()})
			s.expectSaid(other.restore(other.restorer(), file), "no record of the logouts")
			other.expect("ann")
		})
	})
	t.Run("a database that was reset to before the backup", func(t *testing.T) {
		inSite(t, func(s site) {
			s.logIn("ann")
			s.backUp()
			reset := s.other()
			_ = s.Snapshot(s.t.Context(), func(key proto.Key, value []byte, _ time.Time) error {
				put(s.t, reset, key, value, store.Forever)
				return nil
			})
			s.logIn("bob")
			reset.restore(reset.restorer(), s.backUp())
			reset.expect("ann", "bob")
		})
	})
	t.Run("the old store of a migration, where the session has expired", func(t *testing.T) {
		inSite(t, func(s site) {
			s.logIn("ann")
			s.change("ann", func(r *proto.Session) { r.Idle = time.Hour })
			moved := s.other()
			moved.restore(moved.restorer(), s.backUp())
			time.Sleep(2 * time.Hour)
			s.remove(sessionOf("ann"))
			moved.change("ann", func(r *proto.Session) { r.LastAccess = time.Now() })
			s.restore(s.restorer(), moved.backUp())
			s.expect("ann")
		})
	})
	t.Run("corrupt records", func(t *testing.T) {
		inSite(t, func(s site) {
			s.logIn("forged", "skipped", "gone", "user skipped")
			file := s.backUp()
			put(s.t, s, sessionOf("forged"), []byte("x"), store.Forever)
			s.remove(sessionOf("gone"))
			r := s.restorer()
			r.Open = func(context.Context) (store.Conn, error) {
				corrupt := []proto.Key{sessionOf("skipped"), recordOf("user skipped")}
				return unreadable{lasting{Store: s.Store}, corrupt}, nil
			}
			s.expectSaid(s.restore(r, file), "warning: 3 sessions are restored")
			s.expect("forged", "skipped", "user skipped")
		})
	})
}

// unreadable is a store whose snapshots skip some corrupt records.
type unreadable struct {
	lasting
	corrupt []proto.Key
}

func (u unreadable) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if slices.Contains(u.corrupt, key) {
		return store.Record{}, store.ErrCorrupt
	}
	return u.lasting.Get(ctx, key)
}

func (u unreadable) Snapshot(ctx context.Context, visit func(proto.Key, []byte, time.Time) error) error {
	err := u.lasting.Snapshot(ctx, func(key proto.Key, value []byte, at time.Time) error {
		if slices.Contains(u.corrupt, key) {
			return nil
		}
		return visit(key, value, at)
	})
	return errors.Join(err, store.ErrCorrupt)
}

// withoutHistory returns a backup as 0.3.0 writes it, which leaves no trace in the store.
func (s site) withoutHistory() []byte {
	file := regexp.MustCompile(`,"backups":\[.*\]`).ReplaceAll(s.backUp(), nil)
	s.remove(proto.NodeKey("default", "#backups"))
	body := file[:bytes.LastIndex(file, []byte(`{"records"`))]
	records := bytes.Count(body, []byte("\n")) - 1
	return fmt.Appendf(body, `{"records":%d,"sha256":"%x"}`+"\n", records, sha256.Sum256(body))
}

func TestRestoreRecognizesTheStoreOfAnOlderBackupByItsSessions(t *testing.T) {
	inSite(t, func(s site) {
		s.logIn(append(endedUsers, "ann")...)
		behind := s.other()
		put(s.t, behind, sessionOf("ann"), get(s.t, s, sessionOf("ann")), store.Forever)
		s.change("ann", func(*proto.Session) {})
		file := s.withoutHistory()
		s.logOut()
		for range 2 {
			s.restore(s.restorer(), file)
			s.expect("ann")
		}
		behind.restore(behind.restorer(), file)
		behind.expect(append(endedUsers, "ann")...)
	})
}

func TestBackupOfAFullStoreSucceeds(t *testing.T) {
	full := lasting{Store: filled(t, map[string]string{"a": "1"})}
	full.before = func([]byte) error { return store.ErrNoSpace }
	if got, err := archive.Check(bytes.NewReader(taken(t, full))); err != nil || got.Records != 1 {
		t.Errorf("Check = %+v, %v, want 1 record", got, err)
	}
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return file
}
