package api

import (
	"bufio"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/server/proxy/changefeed"
	"klatch/proto"
)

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
		"tags of a principal":   {`{"tags":["cart"],"principal":"ann"}`, http.StatusOK, []string{"ann"}},
		"tags alone":            {`{"tags":["cart"]}`, http.StatusOK, nil},
		"nothing to purge":      {`{"principal":"ann"}`, http.StatusBadRequest, nil},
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
	response, err := r.server.Client().Get(r.server.URL + "/v1/events?topic=url:/shop/*")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	versions := proto.NewClock(time.Now)
	for _, path := range []string{"/other", "/shop/cart"} {
		r.api.Events.Publish(changefeed.Event(proto.DefaultTenant, versions, []string{path}, "ann"),
			func(proto.Event) {})
	}
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			if want := `{"principal":"ann","urls":["/shop/cart"]}`; data != want {
				t.Errorf("got %s, want %s", data, want)
			}
			return
		}
	}
	t.Errorf("stream ended without an event: %v", lines.Err())
}
