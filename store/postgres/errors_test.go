package postgres

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"klatch/store"
)

func TestFullDiskIsNoSpace(t *testing.T) {
	if err := writeFailed(&pgconn.PgError{Severity: "ERROR", Code: codeDiskFull}); !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("writeFailed(disk full) = %v, want ErrNoSpace", err)
	}
}
