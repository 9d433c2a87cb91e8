package journal

import (
	"testing"
	"time"

	"klatch/proto"
)

func TestJournalForgetsEachKindAfterItsSpan(t *testing.T) {
	now := time.UnixMilli(1_000_000)
	j := New(10, func() time.Time { return now })
	advance := func(d time.Duration) {
		for range d / time.Second {
			now = now.Add(time.Second)
			j.Advance()
		}
	}
	key := proto.NewKey("t", proto.KindSession, "id")
	guest, ann := &proto.Session{Nonce: 1}, &proto.Session{Nonce: 2, User: "ann", UserEpoch: 5, Created: now}
	revocation := proto.Logout{Key: proto.NewKey("t", proto.KindUser, "ann"), Login: 5, At: proto.VersionAt(now)}
	expect := func(wantGuest, wantAnn bool, wantEpoch proto.Version, wantAll int) {
		t.Helper()
		if j.Ends(key, guest) != wantGuest || j.Ends(key, ann) != wantAnn || j.Epoch("t") != wantEpoch ||
			len(j.All()) != wantAll {
			t.Errorf("got %v, %v, %d, %v, want %v, %v, %d and %d logouts", j.Ends(key, guest), j.Ends(key, ann),
				j.Epoch("t"), j.All(), wantGuest, wantAnn, wantEpoch, wantAll)
		}
	}
	advance(time.Second)
	for range 2 {
		j.Add(OfSession(key, guest))
		j.Add(revocation)
		j.Add(proto.Logout{Key: proto.TenantEpochKey("t"), At: 7})
	}
	advance(Span)
	expect(true, true, 7, 3)
	revocation.Login++ // a second revocation outlasts the first
	j.Add(revocation)
	advance(time.Second)
	expect(false, true, 0, 1)
	advance(Span)
	expect(false, false, 0, 0)
	if j.Coverage().Full || len(j.users) != 0 {
		t.Errorf("coverage = %+v with %d users, want no overflow and none", j.Coverage(), len(j.users))
	}
}
