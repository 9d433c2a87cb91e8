package admin

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"klatch/internal/admin"
	"klatch/internal/appcache"
	"klatch/internal/testkit"
)

const cacheAPI = "POST /v1/application-caches/"

var products = appcache.Name{Application: "shop", Cache: "products"}

// teaKey is the scope of Django's key "tea" with the KEY_PREFIX "site".
var teaKey = products.KeyScope("site:1:tea")

// cacheHeader makes a check, and returns the fields that a get shares with a fill.
func (o *operator) cacheHeader() string {
	var reply appcache.CheckReply
	o.api(cacheAPI+`check {"application":"shop"}`, 200, &reply)
	return fmt.Sprintf(`"application":"shop","cache":"products","source":%q,"epoch":%d,"since":%[2]d`,
		reply.Source, reply.Epoch)
}

func (o *operator) fillTea() {
	o.api(fmt.Sprintf(`%sfill {%s,"items":[{"key":%q,"value":"MQ==","tags":[%q],"ttlMs":600000}]}`,
		cacheAPI, o.cacheHeader(), teaKey, products.TagScope("acme")), 200, nil)
}

func (o *operator) wantTea(want appcache.Status) {
	o.t.Helper()
	var reply struct{ Items []appcache.Item }
	o.api(fmt.Sprintf(`%sget {%s,"version":2,"keys":[%q]}`, cacheAPI, o.cacheHeader(), teaKey), 200, &reply)
	if got := reply.Items[0].Status; got != want {
		o.t.Errorf("get = %s, want %s", got, want)
	}
}

func TestOperatorSeesAndPurgesApplicationCaches(t *testing.T) {
	testkit.Integration(t)
	s := &shop{operator: newOperator(t)}
	s.wantTea(appcache.Load)
	s.fillTea()
	s.wantTea(appcache.Hit)
	s.api(cacheAPI+`check {"application":"shop","hits":{"products":8}}`, 200, nil)
	s.wantRow(`products of the application shop [12] 1 \d+ B 10 90 % Clear`)
	const local = `klatch_application_cache_reads_total{application="shop",cache="products",result="local"} 8`
	if metrics := s.send("GET /metrics", 200, "text/plain").Body.String(); !strings.Contains(metrics, local) {
		t.Errorf("the metrics lack %s", local)
	}

	const name = `"application":"shop","cache":"products"`
	const form = "POST /cache/application?cache=application%3Dshop%26name%3Dproducts"
	for request, accept := range map[string]string{
		cacheAPI + `purge {` + name + `,"tags":["acme"]}`: "application/json",
		cacheAPI + `purge {` + name + `,"all":true}`:      "application/json",
		form + "&tag=acme": "text/html",
		form:               "text/html",
	} {
		s.fillTea()
		s.api(cacheAPI+`purge {`+name+`,"tags":["other"]}`, 200, nil)
		s.wantTea(appcache.Hit)
		s.send(request, 200, accept)
		s.wantTea(appcache.Load)
	}
	s.expectAudit("API: POST /v1/application-caches/purge", "cache=products")
	s.expectAudit("console action", "tag acme")
	s.api(cacheAPI+`purge {"application":"shop","cache":"typo","all":true}`, 404, nil)
	s.api(cacheAPI+`purge {`+name+`}`, 400, nil)

	s.fillTea()
	s.api(`PUT /v1/tenants/blog {"hosts":["blog.test"]}`, 201, nil)
	s.logIn("admin:blog", "blog")
	if listed := s.api("GET /v1/caches", 200, nil); strings.Contains(listed, "products") {
		t.Errorf("GET /v1/caches = %s, want none of another tenant", listed)
	}
	s.wantTea(appcache.Load)
	s.send(form+"&tenant=default", 403, "text/html")
}

func TestOperatorLooksAtOneKeyAndDeletesIt(t *testing.T) {
	testkit.Integration(t)
	s := &shop{operator: newOperator(t)}
	s.fillTea()
	const name = `"application":"shop","cache":"products"`
	var value, other admin.CachedValue
	s.api(cacheAPI+`inspect {`+name+`,"key":"tea","prefix":"site"}`, 200, &value)
	s.api(cacheAPI+`delete {`+name+`,"key":"tea"}`, 200, &other)
	if value.Bytes != 1 || value.TimeLeft() < 9*time.Minute || value.TimeLeft() > 10*time.Minute || other.Cached {
		t.Errorf("the key has %+v, and without its prefix %+v, want 1 B for ten minutes, and none", value, other)
	}
	s.api(cacheAPI+`inspect {"application":"shop","cache":"typo","key":"tea"}`, 404, nil)
	s.wantTea(appcache.Hit)

	const find = "POST /cache/key/find cache=application%3Dshop%26name%3Dproducts&key=tea+&prefix=+site"
	shown := s.page(find, "is cached", "1 B")
	link := regexp.MustCompile(`href="(/cache/key/delete[^"]*)"`).FindStringSubmatch(shown)[1]
	if strings.Contains(link, "=tea") {
		t.Errorf("the link %s has the key, which may be a secret", link)
	}
	s.page("POST "+link, "The key was deleted")
	s.page(find, "is not cached")
	s.page("POST "+link, "no node had a value")
	s.wantTea(appcache.Load)
}

func TestOperatorSeesLeaderAndBackup(t *testing.T) {
	testkit.Integration(t)
	s := &shop{operator: newOperator(t)}
	s.fillTea()
	s.wantRow(`Application caches: n[12] leads, and n[12] is the backup\.`)
	var status admin.Status
	s.api("GET /v1/cluster", 200, &status)
	if roles := status.Cache.Of("n1") + status.Cache.Of("n2"); roles != "leaderbackup" && roles != "backupleader" {
		t.Errorf("GET /v1/cluster has %+v, want a leader and a backup", status.Cache)
	}
	page := s.page("GET /nodes")
	if !strings.Contains(page, "<dd>leader</dd>") || !strings.Contains(page, "<dd>backup</dd>") {
		t.Errorf("the Nodes page = %s, want both roles", page)
	}
	const copies = "klatch_application_cache_copies 2"
	if metrics := s.send("GET /metrics", 200, "text/plain").Body.String(); !strings.Contains(metrics, copies) {
		t.Errorf("the metrics lack %s", copies)
	}
}

func TestChecksUseUpNoOtherRateLimit(t *testing.T) {
	testkit.Integration(t)
	o := newOperator(t)
	o.api(`PUT /v1/tenants/blog {"hosts":["blog.test"],"settings":{"limits.rate":"0.01"}}`, 201, nil)
	o.logIn("admin:blog", "blog")
	o.api(cacheAPI+`check {"application":"shop"}`, 200, nil)
	o.api(cacheAPI+`check {"application":"shop"}`, 429, nil)
	o.api(cacheAPI+`invalidate {"scopes":["`+teaKey+`"]}`, 204, nil)
	o.api(`POST /v1/sessions {}`, 201, nil)
}

func TestCacheErrorsNameOnlyWhatTheCallerCanChange(t *testing.T) {
	testkit.Integration(t)
	o := newOperator(t)
	if got := o.api(cacheAPI+`put {"epoch":"1"}`, 400, nil); !strings.Contains(got, `Field \"epoch\" must be`) {
		t.Errorf("got %s, want the field's name in JSON", got)
	}
	tooLarge := strings.Repeat("x", appcache.MaxLargeBodyBytes+1)
	if got := o.api(cacheAPI+"put "+tooLarge, 413, nil); strings.Contains(got, "session") {
		t.Errorf("got %s, want no setting of the sessions", got)
	}
}

func TestCachedValuesTravelUnencoded(t *testing.T) {
	testkit.Integration(t)
	const valuesType = "application/vnd.klatch.values"
	o := newOperator(t)
	header, other := o.cacheHeader(), strings.Repeat("o", 22)
	o.header.Set("Content-Type", valuesType)
	put := func(first, values string) string {
		return fmt.Sprintf(`%sput {%s,"op":"set","id":"1","items":[{"key":%q,%s,"ttlMs":60000},`+
			`{"key":%q,"length":3,"ttlMs":60000}]}`+"\n%s", cacheAPI, header, teaKey, first, other, values)
	}
	o.api(put(`"length":2`, "abcd"), 400, nil)
	o.api(put(`"length":2`, "abcdef"), 400, nil)
	o.api(put(`"length":-1`, "ab"), 400, nil)
	o.api(put(`"length":2,"value":"MQ=="`, "abcde"), 400, nil)
	o.api(put(`"length":2`, "\n\xff\x00yz"), 200, nil)

	get := fmt.Sprintf(`%sget {%s,"version":2,"keys":[%q,%q,%q]}`,
		cacheAPI, header, other, strings.Repeat("m", 22), teaKey)
	w := o.send(get, 200, valuesType)
	want := regexp.MustCompile(`^\{"items":\[\{"status":"hit",[^{]*"length":3,.*"load".*"length":2,.*\}$`)
	line, values, _ := strings.Cut(w.Body.String(), "\n")
	if !want.MatchString(line) || values != "\x00yz\n\xff" || w.Header().Get("Content-Type") != valuesType {
		t.Errorf("get = %q as %s, want both values after the JSON", w.Body, w.Header().Get("Content-Type"))
	}
	if got := o.api(get, 200, nil); !strings.Contains(got, `"value":"AHl6"`) {
		t.Errorf("get = %s, want base64 in plain JSON", got)
	}
}

func TestCallsCarryTheCachesCheck(t *testing.T) {
	testkit.Integration(t)
	o := newOperator(t)
	var first appcache.CheckReply
	o.api(cacheAPI+`check {"application":"shop"}`, 200, &first)
	var session struct{ ID string }
	o.api(`POST /v1/sessions {}`, 201, &session)
	read := "GET /v1/sessions/" + session.ID
	want := func(request string, status int, pattern string) string {
		t.Helper()
		w := o.send(request, status, "application/json")
		if got := w.Header().Get("Klatch-Cache-Check"); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
			t.Errorf("%s carries %q, want %s", request, got, pattern)
		}
		return w.Body.String()
	}
	purged := fmt.Sprintf(`%d \S+ %s=%[1]d`, first.Epoch+1, teaKey)
	header := fmt.Sprintf(`"application":"shop","cache":"products","source":%q,"epoch":%d`, first.Source, first.Epoch)
	get := fmt.Sprintf(`%sget {%s,"version":2,"keys":[%q],"sinceCheck":true}`, cacheAPI, header, teaKey)
	want(read, 200, "")
	want(get, 400, "")

	o.header.Set("Klatch-Cache-Check", fmt.Sprint(first.Epoch, " ", first.Source))
	testkit.WaitFor(t, time.Minute, "a node that is in sync with its new peer", func() bool {
		o.cacheHeader()
		return o.send(read, 200, "application/json").Header().Get("Klatch-Cache-Check") != ""
	})
	want(read, 200, fmt.Sprintf(`%d \S+`, first.Epoch))
	want(cacheAPI+`invalidate {"scopes":["`+teaKey+`"]}`, 204, purged)
	want(read, 200, purged)
	want("POST /v1/sessions/"+session.ID+"/lock", 200, purged)
	for _, status := range []string{"load", "pending"} { // only a since after the invalidation gets the lease
		if got := want(get, 200, purged); !strings.Contains(got, status) {
			t.Errorf("get = %s, want %s", got, status)
		}
	}

	for _, useless := range []string{"junk", "-1 x", "99 " + first.Source, "0 unknown"} {
		o.header.Set("Klatch-Cache-Check", useless)
		want(read, 200, "")
	}
	if got := want(get, 200, ""); strings.TrimSpace(got) != `{"items":[]}` {
		t.Errorf("get = %s, want no items", got)
	}
	o.logIn("read", "default")
	o.header.Set("Klatch-Cache-Check", fmt.Sprint(first.Epoch, " ", first.Source))
	want(read, 200, "")
}
