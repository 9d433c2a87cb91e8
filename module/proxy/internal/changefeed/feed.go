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

	"klatch/internal/clock"
)

const (
	// heartbeat is the interval at which an idle feed must send an empty line. The connection is closed after
	// idleTimeout without any data.
	heartbeat   = 3 * time.Second
	idleTimeout = 10 * time.Second
	// reopenAfter is the delay before reconnecting. If the database stays unreachable for maxOutage, this node gives up
	// and lets another try.
	reopenAfter = 50 * time.Millisecond
	maxOutage   = 3 * time.Second
	// maxLine limits the length of a feed line. Only documents with many conflicting revisions produce long lines.
	maxLine = 1 << 20
	// maxInfoBytes limits the size of the database info response.
	maxInfoBytes = 64 << 10
)

// row is one line of the feed.
type row struct {
	Sequence sequence `json:"seq"`
	ID       string   `json:"id"`
	Deleted  bool     `json:"deleted"`
	Last     sequence `json:"last_seq"` // sole field of the final line of a closed feed
}

// sequence is a position in the feed: a number or an opaque string.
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

// behind reports whether s precedes known, a previously seen position, which means that the database was recreated.
// CouchDB prefixes positions with the change count, as in 23-g1AAAACTeJz. For positions without such a prefix, behind
// returns false.
func (s sequence) behind(known sequence) bool {
	number := func(position sequence) (uint64, error) {
		digits, _, _ := strings.Cut(string(position), "-")
		return strconv.ParseUint(digits, 10, 64)
	}
	is, isErr := number(s)
	was, wasErr := number(known)
	return isErr == nil && wasErr == nil && is < was
}

// databaseInfo is the database info response.
type databaseInfo struct {
	Sequence sequence `json:"update_seq"` // position of the latest change
	// Created is the database's creation time. CouchDB 2.0 to 3.2 always report 0. CouchDB 1 and PouchDB report when
	// they opened the database or started, so a restart looks like a new database.
	Created sequence `json:"instance_start_time"`
}

// replaces reports whether the database has been recreated since known was fetched.
func (a databaseInfo) replaces(known databaseInfo) bool {
	isSet := func(created sequence) bool { return created != "" && created != "0" }
	return isSet(a.Created) && isSet(known.Created) && a.Created != known.Created ||
		a.Sequence.behind(known.Sequence)
}

// feed reads the changes of one database.
type feed struct {
	client   *http.Client
	database *url.URL
	now      func() time.Time
}

// describe fetches the database info.
func (f *feed) describe(ctx context.Context) (databaseInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	response, err := f.get(ctx, f.database)
	if err != nil {
		return databaseInfo{}, err
	}
	defer response.Body.Close()
	var now databaseInfo
	err = json.NewDecoder(io.LimitReader(response.Body, maxInfoBytes)).Decode(&now)
	if err != nil || now.Sequence == "" {
		return databaseInfo{}, fmt.Errorf("%s is not a CouchDB database: %w",
			f.database.Redacted(), errors.Join(err, errNoSequence))
	}
	return now, nil
}

var errNoSequence = errors.New("no update_seq")

func (f *feed) get(ctx context.Context, target *url.URL) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept-Encoding", "identity") // compression would buffer the changes
	response, err := f.client.Do(request)
	if err != nil {
		// Strip the *url.Error, whose URL may contain a password.
		return nil, fmt.Errorf("read change feed: %w", errors.Unwrap(err))
	}
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return nil, fmt.Errorf("%s returned %s: use the URL of a database that klatch may read",
			f.database.Redacted(), response.Status)
	}
	return response, nil
}

// read sends every change after known.Sequence to rows, reconnecting as needed. It returns when ctx is done, after
// maxOutage without a connection, or with a recreatedError.
func (f *feed) read(ctx context.Context, known databaseInfo, rows chan<- row) error {
	for reached := f.now(); ; {
		now, err := f.describe(ctx)
		if err == nil && now.replaces(known) {
			return recreatedError{now.Created}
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
		_ = clock.Sleep(ctx, reopenAfter) // the next attempt fails if ctx is done
	}
}

// recreatedError reports that the database was recreated.
type recreatedError struct{ created sequence }

func (recreatedError) Error() string { return "database was recreated" }

// follow opens the feed once and sends the changes after since to rows until the feed ends. It returns the position of
// the last change sent.
func (f *feed) follow(ctx context.Context, since sequence, rows chan<- row) (reached sequence, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	alive := time.AfterFunc(idleTimeout, func() { cancel(errSilent) })
	defer alive.Stop()

	target := f.database.JoinPath("_changes")
	target.RawQuery = url.Values{
		"feed": {"continuous"}, "since": {string(since)},
		"heartbeat": {strconv.FormatInt(heartbeat.Milliseconds(), 10)},
	}.Encode()
	response, err := f.get(ctx, target)
	if err != nil {
		return since, err
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		alive.Reset(idleTimeout)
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

var errSilent = errors.New("change feed heartbeat timed out")

func parseRow(line []byte) (row, error) {
	var r row
	if err := json.Unmarshal(line, &r); err != nil {
		return row{}, fmt.Errorf("parse change feed line: %w", err)
	}
	if r.Last == "" && (r.ID == "" || r.Sequence == "") {
		return row{}, fmt.Errorf("change feed line has no document ID or sequence: %.200s", line)
	}
	return r, nil
}
