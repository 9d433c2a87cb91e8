package aging

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/appcache"
)

var jobs = appcache.Name{Application: "shop", Cache: "jobs"}

// useApplicationCache takes a lock that then expires, and counts the rounds. The counter must outlast all restarts.
func (tr *traffic) useApplicationCache() {
	tr.meter.measure("lock", func() error {
		_, err := write(tr.anyNode(), appcache.Add, fmt.Sprint("lock-", tr.round), time.Second)
		return err
	})
	tr.meter.measure("counter", func() error {
		op := appcache.Incr
		if tr.round == 0 {
			op = appcache.Add
		}
		sum, err := write(tr.anyNode(), op, "rounds", appcache.Forever)
		if err == nil && op == appcache.Incr && *sum != int64(tr.round+1) {
			return fmt.Errorf("the counter is %d, want %d", *sum, tr.round+1)
		}
		return err
	})
}

// write makes a check, and then writes the integer 1, which must be stored. It returns the sum of an increment.
func write(m *member, op appcache.Op, key string, ttl time.Duration) (*int64, error) {
	call := func(name string, body object, reply any) error {
		header := http.Header{"Content-Type": {"application/json"}}
		response, err := send(m.api, http.MethodPost, "/v1/application-caches/"+name, header, body)
		return cmp.Or(err, json.Unmarshal(response.Body.Bytes(), reply))
	}
	var checked appcache.CheckReply
	if err := call("check", object{"application": jobs.Application}, &checked); err != nil {
		return nil, err
	}
	var written appcache.PutReply
	if err := call("put", object{
		"application": jobs.Application, "cache": jobs.Cache, "op": op, "id": rand.Text(),
		"source": checked.Source, "epoch": checked.Epoch, "since": checked.Epoch,
		"items": []object{{"key": jobs.KeyScope(key), "integer": 1, "ttlMs": ttl.Milliseconds()}},
	}, &written); err != nil {
		return nil, err
	}
	if status := written.Items[0].Status; status != appcache.Stored {
		return nil, fmt.Errorf("%s of %s = %s, want it to be stored", op, key, status)
	}
	return written.Items[0].Integer, nil
}
