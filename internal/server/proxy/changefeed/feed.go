package changefeed

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"klatch/internal/sys/clock"
)

const (
	// heartbeat is how often the database must send an empty line while nothing changes. If the database sends nothing for the
	// time silence, this node closes the connection.
	heartbeat = 3 * time.Second
	silence   = 10 * time.Second
	// reopenAfter is the pause before a closed feed is opened again. If the database is unreachable for maxOutage, this node
	// stops reading, and another node tries.
	reopenAfter = 50 * time.Millisecond
	maxOutage   = 3 * time.Second
	// maxLine is the size limit for one line of the feed. A line is long only if the document has many revisions in conflict.
	maxLine = 1 << 20
	// maxAnswer is the size limit for the answer that describes the database.
	maxAnswer = 64 << 10
)

// row is one line of the feed.
type row struct {
	Sequence sequence `json:"seq"`
	ID       string   `json:"id"`
	Deleted  bool     `json:"deleted"`
	Last     sequence `json:"last_seq"` // only in the last line of a feed that the database closes; this line has no other fields
}

// sequence is a position in the feed. It is a number, or a text that only the database understands.
type sequence string

// UnmarshalJSON implements json.Unmarshaler.
func (s *sequence) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil // the line has no sequence
	}
	if len(text) > 0 && text[0] == '"' {
		return json.Unmarshal(text, (*string)(s))
	}
	*s = sequence(text)
	return nil
}

// behind reports whether s is lower than known, an earlier position in the same database. This happens only if the database was
// deleted and created again. CouchDB begins a position with the number of changes, as in 23-g1AAAACTeJz. For a position without a
// number, behind returns false.
func (s sequence) behind(known string) bool {
	number := func(position string) (uint64, error) {
		digits, _, _ := strings.Cut(position, "-")
		return strconv.ParseUint(digits, 10, 64)
	}
	is, opaque := number(string(s))
	was, wasOpaque := number(known)
	return opaque == nil && wasOpaque == nil && is < was
}

// about is how a database describes itself.
type about struct {
	Sequence sequence `json:"update_seq"` // the position of the newest change
	// Created is when the database was created. CouchDB 2.0 to 3.2 always answers 0, which tells nothing. CouchDB 1 and PouchDB
	// answer when they opened the database or started, so that a restart looks like a new database.
	Created sequence `json:"instance_start_time"`
}

// replaces reports whether the database was deleted and created again since it described itself as known.
func (a about) replaces(known about) bool {
	tells := func(created sequence) bool { return created != "" && created != "0" }
	return tells(a.Created) && tells(known.Created) && a.Created != known.Created || a.Sequence.behind(string(known.Sequence))
}

// feed reads the changes of one database.
type feed struct {
	client   *http.Client
	database *url.URL
	now      func() time.Time
}

// describe returns how the database describes itself.
func (f *feed) describe(ctx context.Context) (about, error) {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	response, err := f.get(ctx, f.database)
	if err != nil {
		return about{}, err
	}
	defer response.Body.Close()
	var now about
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswer)).Decode(&now); err != nil || now.Sequence == "" {
		return about{}, fmt.Errorf("%s does not answer like a CouchDB database: %w", f.database.Redacted(), errors.Join(err, errNoSequence))
	}
	return now, nil
}

var errNoSequence = errors.New("no update_seq")

func (f *feed) get(ctx context.Context, target *url.URL) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept-Encoding", "identity") // a server that compresses the feed would delay the changes
	response, err := f.client.Do(request)
	if err != nil {
		return nil, redacted(err)
	}
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return nil, fmt.Errorf("%s answered %s: use the URL of a database that klatch may read", f.database.Redacted(), response.Status)
	}
	return response, nil
}

// redacted removes the URL from an error, because the URL may contain a password.
func redacted(err error) error {
	if wrapped := (*url.Error)(nil); errors.As(err, &wrapped) {
		return fmt.Errorf("read the changes of the database: %w", wrapped.Err)
	}
	return err
}

// read sends all changes after the position in known to the channel rows. If the connection breaks, read opens the feed again. It
// returns when ctx ends, when the database was unreachable for maxOutage, or with an anewError.
func (f *feed) read(ctx context.Context, known about, rows chan<- row) error {
	for reached := f.now(); ; {
		now, err := f.describe(ctx)
		if err == nil && now.replaces(known) {
			return anewError{now.Created}
		}
		if err == nil {
			opened := f.now()
			known.Sequence, err = f.follow(ctx, known.Sequence, rows)
			if err == nil || f.now().Sub(opened) > heartbeat { // the feed was open for a while
				reached = f.now()
			}
		}
		if ctx.Err() != nil || f.now().Sub(reached) > maxOutage {
			return err
		}
		_ = clock.Sleep(ctx, reopenAfter) // if ctx has ended, the next attempt fails, and read returns
	}
}

// anewError says that the database was deleted and created again.
type anewError struct{ created sequence }

func (anewError) Error() string { return "the database was deleted and created again" }

// follow opens the feed once. It sends all changes after the position since to the channel rows, until the feed ends. It returns
// the position of the last change that it has sent.
func (f *feed) follow(ctx context.Context, since sequence, rows chan<- row) (reached sequence, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	alive := time.AfterFunc(silence, func() { cancel(errSilent) })
	defer alive.Stop()

	target := f.database.JoinPath("_changes")
	target.RawQuery = url.Values{
		"feed": {"continuous"}, "since": {string(since)}, "heartbeat": {strconv.FormatInt(heartbeat.Milliseconds(), 10)},
	}.Encode()
	response, err := f.get(ctx, target)
	if err != nil {
		return since, err
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		alive.Reset(silence)
		line := bytes.TrimSpace(lines.Bytes())
		if len(line) == 0 {
			continue // a heartbeat
		}
		r, err := parseRow(line)
		if err != nil || r.Last != "" {
			return since, err
		}
		select {
		case rows <- r:
			since = r.Sequence
		case <-ctx.Done():
			return since, context.Cause(ctx)
		}
	}
	return since, errors.Join(lines.Err(), context.Cause(ctx))
}

var errSilent = errors.New("the database has sent nothing for too long, not even a heartbeat")

func parseRow(line []byte) (row, error) {
	var r row
	if err := json.Unmarshal(line, &r); err != nil {
		return row{}, fmt.Errorf("a line of the feed of changes cannot be read: %w", err)
	}
	if r.Last == "" && (r.ID == "" || r.Sequence == "") {
		return row{}, fmt.Errorf("a line of the feed of changes names no document: %.200s", line)
	}
	return r, nil
}
