package api

import (
	"bufio"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/purge"
	"klatch/proto"
)

func TestPurgeInvalidatesEarlierFetches(t *testing.T) {
	r := newRig(t)
	alive := func(fetched uint64, tag string) bool {
		return r.api.Service.Purges.Alive(proto.DefaultTenant, fetched, purge.ScopeOfTag(tag))
	}
	receipt := r.expect(http.StatusOK, http.MethodPost, "/v1/purge", `{"tags":["red"]}`)
	want := `{"epoch":"1","acknowledged":["n1"],"unconfirmed":[],"bound":"3s"}`
	if strings.TrimSpace(receipt.text) != want {
		t.Errorf("receipt %s, want %s", receipt.text, want)
	}
	if alive(0, "red") || !alive(1, "red") || !alive(0, "blue") {
		t.Error("the purge invalidated the wrong objects")
	}
	r.expect(http.StatusOK, http.MethodPost, "/v1/purge", `{"all":true}`)
	if alive(1, "blue") {
		t.Error("purging everything did not invalidate the object")
	}
}

func TestPurgeNotifiesSubscribers(t *testing.T) {
	for name, c := range map[string]struct {
		body   string
		status int
		want   []string
	}{
		"URLs": {`{"urls":["http://shop.example/a?b=1","/c d"]}`, http.StatusOK,
			[]string{"/a?b=1 /c%20d "}},
		"a prefix":              {`{"prefix":"/a/"}`, http.StatusOK, []string{"/a /a/* "}},
		"everything":            {`{"all":true}`, http.StatusOK, []string{"/* "}},
		"tags of a user":        {`{"tags":["cart"],"user":"ann"}`, http.StatusOK, []string{"ann"}},
		"tags alone":            {`{"tags":["cart"]}`, http.StatusOK, nil},
		"nothing to purge":      {`{"user":"ann"}`, http.StatusBadRequest, nil},
		"what is no URL at all": {`{"urls":["a"]}`, http.StatusBadRequest, nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			response, err := r.server.Client().Post(r.server.URL+"/v1/purge", "application/json",
				strings.NewReader(c.body))
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			text, _ := io.ReadAll(response.Body)
			if response.StatusCode != c.status || !slices.Equal(r.announced, c.want) {
				t.Errorf("POST /v1/purge = %s %s, announced %q; want %d, %q",
					response.Status, text, r.announced, c.status, c.want)
			}
		})
	}
}

func TestOriginEventsListURLs(t *testing.T) {
	r := newRig(t)
	response := r.open("/v1/events?topic=url:/shop/*")
	defer response.Body.Close()
	versions := proto.NewClock(time.Now)
	for _, path := range []string{"/other", "/shop/cart"} {
		r.api.Service.Events.Publish(purge.Event(proto.DefaultTenant, versions, []string{path}, "ann"),
			func(proto.Event) {})
	}
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			if want := `{"user":"ann","urls":["/shop/cart"]}`; data != want {
				t.Errorf("got %s, want %s", data, want)
			}
			return
		}
	}
	t.Errorf("stream ended without an event: %v", lines.Err())
}
