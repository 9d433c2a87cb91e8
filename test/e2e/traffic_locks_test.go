//go:build e2e && linux

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"klatch/internal/testkit/history"
	"klatch/proto"
)

// addDocuments creates documents for the changesDocuments step.
func (tr *traffic) addDocuments(count int) {
	c := tr.client("setup", tr.network.nodes...)
	for range count {
		id := "doc-" + rand.Text()
		if c.putDocument(c.anyNode(), id, 0).status != http.StatusCreated {
			tr.t.Fatal("the nodes do not create documents")
		}
		tr.documents = append(tr.documents, id)
	}
}

// addLocked creates sessions for the locks step, which updates them only under a lease.
func (tr *traffic) addLocked(count int) {
	c := tr.client("setup", tr.network.nodes...)
	for range count {
		if !c.create() {
			tr.t.Fatal("the nodes do not create sessions")
		}
		last := len(tr.living) - 1
		tr.locked, tr.living = append(tr.locked, tr.living[last]), tr.living[:last]
	}
}

// changesDocuments is a step that reads, writes or deletes a document. Some writes are conditional on the last version
// the client saw.
func (c *client) changesDocuments() {
	id := c.traffic.documents[c.rand.IntN(len(c.traffic.documents))]
	var expect proto.Version
	if c.rand.IntN(2) == 0 {
		expect = c.tokens[id]
	}
	switch dice := c.rand.IntN(10); {
	case dice < 5:
		c.readDocument(c.anyNode(), id, []string{history.Local, history.Session, history.Latest}[c.rand.IntN(3)])
	case dice < 9:
		c.putDocument(c.anyNode(), id, expect)
	default:
		o := history.Operation{Key: id, Kind: history.Write, Ends: true}
		// Without If-Match, a second delete would return the version of the first.
		c.callWith(documentOutcome, c.anyNode(), o, http.MethodDelete, "/v1/documents/"+id, "", "If-Match: *")
	}
}

func (c *client) readDocument(n *netNode, id, level string) reply {
	o := history.Operation{Key: id, Kind: history.Read, Level: level}
	var headers []string
	if level == history.Session && c.tokens[id] > 0 {
		o.Token = c.tokens[id]
		headers = []string{"Klatch-After: " + o.Token.String()}
	}
	return c.callWith(documentOutcome, n, o, http.MethodGet, "/v1/documents/"+id+"?consistency="+level, "", headers...)
}

func (c *client) putDocument(n *netNode, id string, expect proto.Version) reply {
	o := history.Operation{Key: id, Kind: history.Write, Value: c.traffic.next("v"), Expect: expect}
	var headers []string
	if expect > 0 {
		o.Kind, headers = history.CAS, []string{fmt.Sprintf(`If-Match: "%s"`, expect)}
	}
	return c.callWith(documentOutcome, n, o, http.MethodPut, "/v1/documents/"+id, o.Value, headers...)
}

// documentOutcome is like outcome, for documents. Reading a deleted document returns the tombstone's version.
func documentOutcome(o history.Operation, got reply, err error) (history.Response, error) {
	version, value := got.etag, string(got.body)
	switch {
	case err != nil, got.status >= http.StatusInternalServerError:
		return outcome(o, got, err)
	case got.status == http.StatusPreconditionFailed:
		if got.problem.CurrentVersion == "" {
			return history.Response{Outcome: history.Failed, Note: "there is no document"}, nil
		}
		return outcome(o, got, err)
	case got.status == http.StatusNotFound && got.after == "":
		return history.Response{Outcome: history.Absent}, nil
	case got.status == http.StatusNotFound, got.status == http.StatusNoContent:
		version, value = got.after, ""
	}
	parsed, err := proto.ParseVersion(strings.Trim(version, `"`))
	if err != nil {
		err = fmt.Errorf("%+v: %w", got, err)
	}
	return history.Response{Outcome: history.OK, Version: parsed, Value: value, Unconfirmed: got.unconfirmed}, err
}

// locks is a step that performs a read-modify-write on a session under its lease. It sometimes lets the lease expire
// before writing.
func (c *client) locks() {
	key := c.traffic.locked[c.rand.IntN(len(c.traffic.locked))]
	turn := c.traffic.next("turn")
	var taken struct {
		Token   string
		Session struct {
			Version    string
			Attributes struct {
				Value string
				Count int
			}
		}
	}
	took := false
	c.callWith(func(o history.Operation, got reply, err error) (history.Response, error) {
		if err != nil || got.status != http.StatusOK {
			return lockOutcome(o, got, err)
		}
		took = true
		if err := json.Unmarshal(got.body, &taken); err != nil {
			return history.Response{}, err
		}
		version, err := proto.ParseVersion(taken.Session.Version)
		token, failed := proto.ParseVersion(taken.Token)
		if failed != nil {
			err = failed
		}
		return history.Response{
			Outcome: history.OK, Version: version, Lease: token, Value: taken.Session.Attributes.Value,
		}, err
	}, c.anyNode(), history.Operation{Key: key, Kind: history.Take, Turn: turn}, http.MethodPost, c.path(key)+"/lease",
		`{"ttl":"1s","wait":"2s"}`)
	if !took {
		return
	}
	most := 30 * time.Millisecond
	if c.rand.IntN(10) == 0 {
		most = 2 * time.Second
	}
	time.Sleep(time.Duration(c.rand.Int64N(int64(most))))
	o := history.Operation{
		Key: key, Kind: history.CAS, Turn: turn, Value: c.traffic.next("v"), Element: c.traffic.next("e"), Delta: 1,
	}
	o.Expect, _ = proto.ParseVersion(taken.Session.Version) // already parsed above
	c.callWith(lockOutcome, c.anyNode(), o, http.MethodPatch, c.path(key)+"?release",
		`{"value":`+strconv.Quote(o.Value)+`,"count":`+strconv.Itoa(taken.Session.Attributes.Count+1)+
			`,"`+o.Element+`":1}`,
		"Klatch-Lease: "+taken.Token)
}

// lockOutcome is like outcome, for requests that need a lease.
func lockOutcome(o history.Operation, got reply, err error) (history.Response, error) {
	if err == nil && (got.status == http.StatusLocked || got.problem.Type == "urn:klatch:error:lease-lost") {
		return history.Response{Outcome: history.Failed, Note: got.problem.Type}, nil
	}
	return outcome(o, got, err)
}

// finalDocuments waits for all nodes to converge on each document and adds the result to final.
func (tr *traffic) finalDocuments(final map[string]history.Final, deadline time.Time) {
	tr.t.Helper()
	c := tr.client("check", tr.network.nodes...)
	for _, id := range tr.documents {
		truth := c.readDocument(tr.network.nodes[0], id, history.Latest)
		for _, n := range tr.network.nodes {
			for got := c.readDocument(n, id, history.Local); got.etag != truth.etag ||
				got.after != truth.after; got = c.readDocument(n, id, history.Local) {
				if time.Now().After(deadline) {
					tr.t.Fatalf("%s has %s %s of %s; the store has %s %s",
						n.name, got.etag, got.after, id, truth.etag, truth.after)
				}
				time.Sleep(20 * time.Millisecond)
			}
		}
		seen, _ := documentOutcome(history.Operation{}, truth, nil) // already validated by readDocument
		final[id] = history.Final{Found: seen.Outcome == history.OK, Version: seen.Version, Value: seen.Value}
	}
}
