package api

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
)

// naming returns a change with the given fields, whose snapshot has the version of a response and more fields.
func (a testResponse) naming(change, more string) string {
	return fmt.Sprintf(`{%s,"snapshot":{"version":"%s"%s}}`, change, a.body["version"], more)
}

func TestSaveNeedsWholeSnapshotOnlyIfOutdated(t *testing.T) {
	const (
		verify = `"attributes":{"verified":true,"cookie":2}`
		whole  = `,"attributes":{"account":"mallory","cookie":1},"bookkeeping":["cookie"]`
		merged = `{"account":"ann","cookie":2,"verified":true}`
	)
	r := newRig(t)
	for _, c := range []struct{ fields, outcome, want string }{
		{`"read":["cookie","absent"]`, "saved", merged},
		{`"listed":"names"`, "saved", merged},
		{`"whole":true`, "overwritten", `{"account":"mallory","cookie":2,"verified":true}`},
		{`"read":["account"],"method":"GET","status":200`, "dropped", `{"account":"ann","cookie":3}`},
		{`"read":["account"],"method":"GET"`, "", `{"account":"ann","cookie":3}`},
		{`"listed":"values","method":"POST","status":200`, "", `{"account":"ann","cookie":3}`},
		{`"saved":"5"`, "", `{"account":"ann","cookie":3}`},
	} {
		cookie := r.start(`{"account":"mallory","cookie":1}`)
		read := r.read(cookie)
		first := r.expect(200, "POST", save, read.naming(`"attributes":{"account":"ann","cookie":3}`, ""), cookie)
		want := fmt.Sprintf(`"outcome":"saved","snapshot":{"version":"%s","saved":"%[1]s"}`, first.body["version"])
		if !strings.Contains(first.text, want) {
			t.Errorf("an uncontended save got %s, want %s", first.text, want)
		}
		r.expectProblem(412, "snapshot-outdated", "POST", save, read.naming(verify, ""), cookie)

		body := read.naming(verify, whole+","+c.fields)
		if c.outcome == "" {
			r.expectProblem(409, "conflict", "POST", save, body, cookie)
		} else if got := r.expect(200, "POST", save, body, cookie); got.body["outcome"] != c.outcome {
			t.Errorf("with %s: got %s, want the outcome %s", c.fields, got.text, c.outcome)
		}
		r.expectAttributes(cookie, c.want)
	}
	if s := r.manager.Stats(); s.Overwritten != 1 || s.Dropped != 1 || s.Refused != 3 {
		t.Errorf("counted %d overwritten, %d dropped and %d refused, want 1, 1 and 3",
			s.Overwritten, s.Dropped, s.Refused)
	}
}

func TestSaveByAttributeLosesOnlyToTheSameAttribute(t *testing.T) {
	const (
		page     = `,"method":"GET","status":200`
		redirect = `,"method":"GET","status":302`
		action   = `,"method":"POST","status":200`
		explicit = `,"method":"GET"`

		theme     = `"attributes":{"theme":1}`
		both      = `"attributes":{"cart":2,"theme":1}`
		untouched = `{"cart":1,"theme":0}`
		merged    = `{"cart":1,"theme":1}`
	)
	r := newRig(t)
	for _, c := range []struct {
		locked                       bool // the other request, which sets the cart to 1
		change, fields, result, want string
	}{
		{false, theme, action, "saved <nil>", merged},
		{true, theme, action + `,"saved":"5"`, "saved <nil>", merged},
		{false, both, page, "overwritten <nil>", `{"cart":2,"theme":1}`},
		{false, `"attributes":{"cart":0}`, page, "overwritten <nil>", `{"cart":0,"theme":0}`},
		{false, `"attributes":{"cart":1}`, action, "overwritten <nil>", untouched},
		{false, `"delete":["cart"]`, action, "overwritten <nil>", `{"theme":0}`},
		{true, both, page, "dropped [theme]", merged},
		{true, `"delete":["cart"]`, page, "dropped []", untouched},
		{true, `"attributes":{"cart":1}`, action, "", untouched},
		{true, both, redirect, "", untouched},
		{true, both, explicit, "", untouched},
	} {
		cookie := r.start(`{"cart":0,"theme":0}`)
		read := r.read(cookie)
		if c.locked {
			r.expect(200, "POST", save+"?release", `{"attributes":{"cart":1}}`, cookie, r.lockCookie(cookie))
		} else {
			r.expect(200, "POST", save, `{"attributes":{"cart":1}}`, cookie)
		}

		body := read.naming(c.change, byAttribute+c.fields)
		if c.result == "" {
			r.expectProblem(409, "conflict", "POST", save, body, cookie)
		} else if got := r.expect(200, "POST", save, body, cookie); c.result != outcomeAndKeep(got) {
			t.Errorf("%+v: got %s", c, got.text)
		}
		r.expectAttributes(cookie, c.want)
	}
	if s := r.manager.Stats(); s.Overwritten != 4 || s.Dropped != 2 || s.Refused != 3 {
		t.Errorf("counted %d overwritten, %d dropped and %d refused, want 4, 2 and 3",
			s.Overwritten, s.Dropped, s.Refused)
	}
}

// Two requests stamp the time, and the first also refreshes a token under the lock.
func TestSaveByAttributeReplacesLockedChangeThatItHasNotRead(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"stamp":0,"token":0}`)
	read := r.read(cookie)
	r.expect(200, "POST", save+"?release", `{"attributes":{"stamp":1,"token":1}}`, cookie, r.lockCookie(cookie))

	const fields = `,"byAttribute":true,"attributes":{"stamp":0,"token":0},` +
		`"read":["token"],"method":"POST","status":200`
	r.expect(200, "POST", save, read.naming(`"attributes":{"stamp":2}`, fields), cookie)
	r.expectAttributes(cookie, `{"stamp":2,"token":1}`)
}

func TestSaveByAttributeIsValidatedAcrossLoginAndUnderStrict(t *testing.T) {
	const other, own = `{"attributes":{"cart":1}}`, `"attributes":{"theme":1}`
	r := newRig(t)
	cookie := r.start(`{"cart":0,"theme":0}`)
	read := r.read(cookie)
	r.expect(200, "POST", "/v1/session/rotate", other, cookie)
	proof := "Klatch-Proof: " + read.header.Get("Klatch-Proof")
	r.expectProblem(409, "conflict", "POST", save, read.naming(own, byAttribute), cookie, proof)

	r.api.Service.Tenants.(only).Sessions = *r.manager.ForTenant("strict", sessiondb.Settings{Conflict: rules.Strict})
	cookie = r.start(`{"cart":0,"theme":0}`)
	read = r.read(cookie)
	r.expect(200, "POST", save, read.naming(`"attributes":{"cart":1}`, ""), cookie)
	r.expectProblem(409, "conflict", "POST", save, read.naming(own, byAttribute), cookie)
}

func TestRotationByAttributeErasesNoAttributeOfAUser(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct {
		user, change string
		refused      bool
	}{
		{"ann", `"attributes":{"theme":1}`, true},
		{"ann", `"user":"ann"`, true},
		{"ann", `"attributes":{"cart":2}`, false},
		{"ann", `"user":"bob"`, false},
		{"ann", `"user":""`, false},
		{"", `"attributes":{"theme":1}`, false},
		{"", `"user":"ann"`, false},
	} {
		_, created := r.create(`{"user":"` + c.user + `","attributes":{"cart":0,"theme":0}}`)
		cookie := fmt.Sprint("Klatch-Session: ", created.body["secret"])
		read := r.read(cookie)
		r.expect(200, "POST", save, `{"attributes":{"cart":1}}`, cookie)

		body := read.naming(c.change, byAttribute)
		if c.refused {
			r.expectProblem(409, "conflict", "POST", "/v1/session/rotate", body, cookie)
			r.expectAttributes(cookie, `{"cart":1,"theme":0}`)
		} else {
			r.expect(200, "POST", "/v1/session/rotate", body, cookie)
		}
	}
}

// byAttribute completes the snapshot of a request of Spring Session that has read everything.
const byAttribute = `,"byAttribute":true,"attributes":{"cart":0,"theme":0},"listed":"values"`

func outcomeAndKeep(a testResponse) string { return fmt.Sprint(a.body["outcome"], " ", a.body["keep"]) }

func TestDryRunNamesChangesToKeepAndWritesNothing(t *testing.T) {
	const stamp = `"attributes":{"stamp":2,"flash":0}`
	r := newRig(t)
	cookie := r.start(`{"flash":0,"stamp":0}`)
	read := r.read(cookie)
	dryRun := func(change, reads string) string {
		return read.naming(change, `,"dryRun":true,"attributes":{"flash":0,"stamp":0},"read":`+reads)
	}
	r.expect(200, "POST", save, `{"attributes":{"flash":1,"stamp":1}}`, cookie)
	r.expect(400, "POST", save, dryRun(stamp, `[]`), cookie)
	lock := fmt.Sprint("Klatch-Lock: ", r.expect(200, "POST", "/v1/session/lock", `{}`, cookie).body["token"])

	const page = `["stamp"],"method":"GET","status":200`
	for _, c := range []struct{ change, reads, want string }{
		{stamp + `,"delete":["absent"]`, `[]`, "saved [absent stamp]"},
		{stamp, `["stamp"]`, "overwritten [stamp]"},
		{`"attributes":{"a":1,"flash":2}`, page, "dropped [flash]"},
		{`"attributes":{"a":1}`, page, "dropped []"},
	} {
		got := r.expect(200, "POST", save, dryRun(c.change, c.reads), cookie, lock)
		if outcomeAndKeep(got) != c.want {
			t.Errorf("with %s: got %s, want %s", c.change, got.text, c.want)
		}
	}
	r.expectProblem(409, "conflict", "POST", save, dryRun(`"attributes":{"a":1}`, `["stamp"]`), cookie, lock)
	r.expectProblem(409, "lock-lost", "POST", save, dryRun(stamp, `[]`), cookie, "Klatch-Lock: 5")
	r.expect(400, "POST", save, dryRun(`"clear":true`, `[]`), cookie, lock)
	r.expect(400, "POST", save, dryRun(`"user":""`, `[]`), cookie, lock)
	r.expect(400, "POST", save+"?release", dryRun(stamp, `[]`), cookie, lock)
	r.expect(400, "POST", rotatePath, dryRun(stamp, `[]`), cookie, lock)

	r.expectAttributes(cookie, `{"flash":1,"stamp":1}`)
	if s := r.manager.Stats(); s.Overwritten != 1 || s.Dropped != 2 || s.Refused != 1 {
		t.Errorf("counted %d overwritten, %d dropped and %d refused, want 1, 2 and 1",
			s.Overwritten, s.Dropped, s.Refused)
	}
}

func TestConflictComesWithWarning(t *testing.T) {
	const page = `,"attributes":{},"read":["cart"],"route":"/item/7?a=b","status":200,"method":`
	r := newRig(t)
	for _, c := range []struct {
		method, change string
		status         int
		want           string
	}{
		{"POST", `{"cart":1}`, 200, `POST /item/* over attribute "cart": a concurrent`}, // the same change, twice
		{"POST", `{"paid":1}`, 409, `POST /item/* over attribute "cart": the save was refused`},
		{"GET", `{"seen":1}`, 200, `GET /item/* over attribute "seen": this request's change was dropped`},
	} {
		cookie := r.start(`{}`)
		read := r.read(cookie)
		r.expect(200, "POST", save, read.naming(`"attributes":{"cart":1}`, ""), cookie)
		got := r.expect(c.status, "POST", save, read.naming(`"attributes":`+c.change, page+`"`+c.method+`"`), cookie)
		if !strings.Contains(fmt.Sprint(got.body["warning"]), c.want) {
			t.Errorf("got %s, want a warning with %s", got.text, c.want)
		}
	}
}

func TestDroppedSaveKeepsTimeoutsOfOtherRequest(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{}`)
	read := r.read(cookie)
	want := r.expect(200, "POST", save, `{"attributes":{"admin":true},"idle":"5m","absolute":"1h"}`, cookie)
	remember := read.naming(`"attributes":{"remember":true,"flash":1},"idle":"2h","absolute":"8h"`,
		`,"attributes":{},"read":["admin"],"method":"GET","status":200`)
	r.expect(200, "POST", save, remember, cookie)

	r.expectAttributes(cookie, `{"admin":true,"flash":1}`)
	for _, timeout := range []string{"idle", "absolute"} {
		if got := r.read(cookie).body[timeout]; got != want.body[timeout] {
			t.Errorf("%s = %v, want %v", timeout, got, want.body[timeout])
		}
	}
}

func TestRetriedSaveClaimsNoMoreThanItKnows(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{}`)
	read := r.read(cookie)
	key := "Idempotency-Key: " + rand.Text()
	saved := read.naming(`"attributes":{"a":1}`, "")
	dropped := read.naming(`"attributes":{"b":1,"flash":1}`,
		`,"attributes":{},"read":["a"],"method":"GET","status":200`)
	r.expect(200, "POST", save, saved, cookie, key)
	r.expect(200, "POST", save, dropped, cookie, key)
	for body, want := range map[string]string{saved: `{"version":"0","saved":"1"}`, dropped: `"outcome":"dropped"`} {
		if got := r.expect(200, "POST", save, body, cookie, key).text; !strings.Contains(got, want) {
			t.Errorf("the retry of %s got %s, want %s", body, got, want)
		}
	}
}

func TestFullSessionCanBeReplacedWithItsSnapshot(t *testing.T) {
	r := newRig(t)
	full := func(letter string) string { return `{"a":"` + strings.Repeat(letter, 250<<10) + `"}` }
	cookie := r.start(full("x"))
	r.expect(200, "POST", save, `{"attributes":`+full("y")+`,"snapshot":{"version":"0","attributes":`+full("x")+`}}`,
		cookie, minimal)
}

func TestMalformedSnapshotChangesNothing(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"a":1}`)
	for _, snapshot := range []string{
		`1`, `{}`, `{"version":1}`, `{"version":"0","saved":"x"}`, `{"version":"0","reads":["a"]}`,
		`{"version":"0","listed":"all"}`, `{"version":"0","binary":{"a":[0,1]}}`,
		`{"version":"0","bookkeeping":[` + strings.Repeat(`"a",`, maxBookkeeping) + `"a"]}`,
		`{"version":"0","read":[` + strings.Repeat(`"a",`, maxItems) + `"a"]}`,
		`{"version":"0"},"merge":{"a":{}}`, `{"version":"0"},"delete":[["a","b"]]`,
	} {
		r.expect(400, "POST", save, `{"attributes":{"a":2},"snapshot":`+snapshot+`}`, cookie)
	}
	r.expect(400, "POST", "/v1/sessions", `{"snapshot":{"version":"1"}}`)
	r.expect(400, "POST", "/v1/sessions", `{"snapshot":{"version":"0","attributes":{"a":1}}}`)
	r.expectAttributes(cookie, `{"a":1}`)
}

func TestSaveWithoutSnapshotIsReportedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		expect := func(want ...string) {
			t.Helper()
			if got := r.manager.Reports.Unchecked(); !slices.Equal(got, want) {
				t.Errorf("Unchecked() = %q, want %q", got, want)
			}
		}
		cookie := r.start(`{"a":1}`)
		r.expect(200, "POST", save, r.read(cookie).naming(`"attributes":{"a":2}`, ""), cookie)
		r.expect(200, "POST", save, `{"idle":"1h"}`, cookie)
		expect()
		r.expect(200, "POST", save, `{"attributes":{"a":3}}`, cookie)
		expect("default")
		time.Sleep(15 * time.Minute)
		expect()
	})
}
