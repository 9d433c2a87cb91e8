package sqlite

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"klatch/internal/testkit/disktest"
	"klatch/proto"
	"klatch/store"
)

func TestPutReportsFullDisk(t *testing.T) {
	disktest.Run(t, func(t *testing.T, disk string) {
		s, err := Open(t.Context(), Options{Path: filepath.Join(disk, "klatch.db")})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		cas, err := putInternal(s, "a", 10, store.Absent)
		if err != nil {
			t.Fatal(err)
		}
		release := disktest.Fill(t, disk)
		for range 3 {
			var refused *store.RefusedError
			_, err := putInternal(s, "a", 10, cas)
			if !errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrAmbiguous) ||
				!errors.Is(err, store.ErrNoSpace) ||
				!errors.As(err, &refused) || !strings.Contains(refused.Reason, "disk of the store is full") {
				t.Errorf("Put on a full disk = %v, want a RefusedError that says so", err)
			}
		}
		if _, err := s.Get(t.Context(), proto.NewKey("t", proto.KindSession, "a")); err != nil {
			t.Errorf("Get on a full disk = %v, want nil", err)
		}
		release()
		if _, err := putInternal(s, "a", 10, cas); err != nil {
			t.Errorf("Put after freeing space = %v, want nil", err)
		}
	})
}

func TestOpenReportsFullDisk(t *testing.T) {
	disktest.Run(t, func(t *testing.T, disk string) {
		disktest.Fill(t, disk)
		s, err := Open(t.Context(), Options{Path: filepath.Join(disk, "klatch.db")})
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "disk of the store is full") {
			t.Errorf("Open on a full disk = %v, want an error that says so", err)
		}
	})
}

// A file system turns read-only when the kernel detects an error or an operator remounts it.
func TestPutReportsReadOnlyFile(t *testing.T) {
	disktest.Run(t, func(t *testing.T, disk string) {
		s, err := Open(t.Context(), Options{Path: filepath.Join(disk, "klatch.db")})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for _, flags := range []uintptr{syscall.MS_BIND, syscall.MS_BIND | syscall.MS_REMOUNT | syscall.MS_RDONLY} {
			if err := syscall.Mount(disk, disk, "", flags, ""); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.writer.close(); err != nil { // already open descriptors remain writable
			t.Fatal(err)
		}
		s.writer.tx = nil
		for range 2 {
			var refused *store.RefusedError
			_, err := putInternal(s, "a", 10, store.Absent)
			if !errors.As(err, &refused) || !strings.Contains(refused.Reason, "read-only") {
				t.Errorf("Put on a read-only file = %v, want a RefusedError that says so", err)
			}
		}
		if _, err := s.Get(t.Context(), proto.NewKey("t", proto.KindSession, "a")); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("Get on a read-only file = %v, want ErrNotFound", err)
		}
	})
}
