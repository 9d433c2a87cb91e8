package adaptertest

import (
	"crypto/rand"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/sessions"

	"klatch/internal/testkit/pair"
	"klatch/session"
	"klatch/session/gorilla"
	"klatch/session/scs"
)

func wantExplained(t *testing.T, err error, duration string) {
	t.Helper()
	for _, want := range []string{"logouts final", duration, "Redis port"} {
		if !errors.Is(err, session.ErrGone) || !strings.Contains(err.Error(), want) {
			t.Errorf("save under a deleted ID = %v, want ErrGone with %q", err, want)
		}
	}
}

func TestSCSExplainsReuseOfDeletedToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := scs.New(pair.New(t, nil)[0], scs.Options{})
		token := rand.Text()
		expiry := time.Now().Add(time.Hour)
		content, err := scsDefaults.Codec.Encode(expiry, map[string]any{"n": 1})
		check(t, err)
		check(t, store.CommitCtx(t.Context(), token, content, expiry))
		check(t, store.Commit(token, content, expiry))

		check(t, store.DeleteCtx(t.Context(), token))
		wantExplained(t, store.CommitCtx(t.Context(), token, content, expiry), "eleven minutes")
		wantExplained(t, store.Commit(token, content, expiry), "eleven minutes")
		time.Sleep(11 * time.Minute)
		check(t, store.Commit(token, content, expiry))
	})
}

func TestGorillaExplainsReuseOfDeletedID(t *testing.T) {
	node := pair.New(t, nil)[0]
	store := gorilla.New(node, make([]byte, 32))
	id := ""
	save := func() error {
		made := sessions.NewSession(store, "session")
		made.ID = id
		err := made.Save(httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder())
		id = made.ID
		return err
	}
	check(t, save())
	check(t, save())
	check(t, node.Delete(t.Context(), id))
	wantExplained(t, save(), "never")
}
