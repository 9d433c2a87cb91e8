package caching

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/disk"
	"klatch/internal/purge"
	"klatch/module/proxy/internal/httpcache"
)

const largeSize = 200_000

// largeFiles returns the files in dir that hold a large body.
func largeFiles(t *testing.T, dir string) (paths []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if file, err := entry.Info(); err == nil && file.Size() > 10_000 {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths
}

// TestLargeObjectLifecycle applies each event to a cached large object, with and without a restart after it.
func TestLargeObjectLifecycle(t *testing.T) {
	type scene struct {
		*fileOrigin
		purges *fakePurges
		file   string
	}
	purged := func(scope string) func(scene) error {
		return func(s scene) error {
			_, err := s.purges.Purge(context.Background(), "shop", scope)
			return err
		}
	}
	for name, c := range map[string]struct {
		event          func(scene) error
		fetches, sends int64 // origin requests and bodies that it causes
	}{
		"nothing":   {func(scene) error { return nil }, 0, 0},
		"expired":   {func(scene) error { time.Sleep(61 * time.Minute); return nil }, 1, 0},
		"changed":   {func(s scene) error { time.Sleep(61 * time.Minute); s.change(2); return nil }, 1, 1},
		"purged":    {func(s scene) error { s.change(2); return purged("url:/video")(s) }, 1, 1},
		"soft":      {purged(purge.SoftPrefix + "url:/video"), 1, 0},
		"deleted":   {func(s scene) error { return os.Remove(s.file) }, 1, 1},
		"truncated": {func(s scene) error { return os.Truncate(s.file, largeSize/2) }, 1, 1},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " restart=", restart), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					origin, dir := newFileOrigin(largeSize), t.TempDir()
					purges := &fakePurges{scopes: map[string]uint64{}}
					start := func() *testProxy {
						return origin.proxy(t, withLargeObjects(dir, 1<<20), func(o *Options) { o.Purges = purges })
					}
					p := start()
					origin.check(t, p, videoURL, "Range: bytes=0-")
					origin.settle()
					if err := c.event(scene{origin, purges, largeFiles(t, dir)[0]}); err != nil {
						t.Fatal(err)
					}
					if restart {
						p.Close()
						p = start()
					}
					origin.check(t, p, videoURL, "Range: bytes=70000-70009")
					origin.settle()
					origin.check(t, p, videoURL)
					origin.wantFetches(t, 1+c.fetches)
					if got, want := origin.sent.Load(), (1+c.sends)*largeSize; got != want {
						t.Errorf("downloaded %d bytes, want %d", got, want)
					}
				})
			})
		}
	}
}

func TestLargeObjectIsNeverEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := newFileOrigin(largeSize)
		origin.control = "max-age=60, stale-while-revalidate=600"
		p := origin.proxy(t, withLargeObjects(t.TempDir(), 1<<20))
		for _, step := range []func(){ // each of these makes a new object, or a variant, from the stored one
			func() {},
			func() { send(p, http.MethodHead, videoURL, "Cache-Control: no-cache") },
			func() { origin.check(t, p, videoURL, "Cache-Control: max-age=0") },
			func() { time.Sleep(2 * time.Minute) },
			func() {},
		} {
			step()
			origin.check(t, p, videoURL, "Accept-Encoding: gzip, zstd")
			origin.check(t, p, videoURL)
			origin.settle()
		}
		if files := len(largeFiles(t, p.opts.Disk.Dir)); files != 1 {
			t.Errorf("%d bodies on disk, want 1", files)
		}
		if reply := p.peers.storedForPeer(peerRequest{Tenant: "shop", Key: videoURL}); reply.Record != nil {
			t.Errorf("a peer gets a record of %d bytes, want none", len(reply.Record))
		}
	})
}

func TestLargeObjectPurgedDuringFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := newFileOrigin(largeSize)
		origin.pause = time.Second
		p := origin.proxy(t, withLargeObjects(t.TempDir(), 1<<20))
		origin.check(t, p, videoURL, "Range: bytes=0-0")
		if _, err := p.opts.Purges.Purge(t.Context(), "shop", "url:/video"); err != nil {
			t.Fatal(err)
		}
		origin.settle()
		origin.check(t, p, videoURL)
		origin.wantFetches(t, 2)
	})
}

func TestLargeObjectDownloadIsJoinedWhileItProgresses(t *testing.T) {
	for _, c := range []struct {
		control string
		pause   time.Duration
		fetches int64
	}{
		{"max-age=60", 400 * time.Millisecond, 1},
		{"max-age=1", 400 * time.Millisecond, 2},
		{"max-age=60", 900 * time.Millisecond, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			origin := newFileOrigin(largeSize)
			origin.control, origin.pause = c.control, c.pause
			p := origin.proxy(t, withLargeObjects(t.TempDir(), 1<<20), func(o *Options) { o.Timeout = time.Second })
			origin.check(t, p, videoURL, "Range: bytes=0-0")
			time.Sleep(1700 * time.Millisecond)
			origin.check(t, p, videoURL)
			origin.wantFetches(t, c.fetches)
		})
	}
}

func TestLargeObjectStalledFetchFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", fmt.Sprint(largeSize))
			cacheable(strings.Repeat("x", largeSize/2))(w, r)
			select {
			case <-r.Context().Done():
			case <-time.After(time.Hour):
			}
		}, withLargeObjects(t.TempDir(), 1<<20))
		start := time.Now()
		send(p, http.MethodGet, videoURL)
		if took, used := time.Since(start), p.cache.disk.files.Bytes(); took > 2*p.opts.Timeout || used != 0 {
			t.Errorf("ended after %v with %d bytes on disk, want about %v and 0", took, used, p.opts.Timeout)
		}
	})
}

func TestLargeObjectTruncatedFetchLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin, dir := newFileOrigin(largeSize), t.TempDir()
		origin.breakAt, origin.pause = largeSize/2, time.Millisecond
		p := origin.proxy(t, withLargeObjects(dir, 1<<20))
		got := send(p, http.MethodGet, videoURL).Body.Bytes()
		if len(got) == largeSize || !bytes.HasPrefix(origin.content, got) {
			t.Errorf("got %d bytes, want a proper prefix of the body", len(got))
		}
		origin.settle()
		if files, used := largeFiles(t, dir), p.cache.disk.files.Bytes(); files != nil || used != 0 {
			t.Errorf("files = %v, with %d bytes accounted for; want none", files, used)
		}
		origin.breakAt = 0
		origin.check(t, p, videoURL)
	})
}

func TestLargeObjectCorruptionAbortsResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin, dir := newFileOrigin(largeSize), t.TempDir()
		p := origin.proxy(t, withLargeObjects(dir, 1<<20))
		origin.check(t, p, videoURL)
		path := largeFiles(t, dir)[0]
		file, _ := os.ReadFile(path)
		file[largeSize/2] ^= 1
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		func() {
			defer func() {
				cause := recover()
				if cause != http.ErrAbortHandler || !bytes.HasPrefix(origin.content, w.Body.Bytes()) {
					t.Errorf("got %d bytes and %v, want a prefix of the body and an abort", w.Body.Len(), cause)
				}
			}()
			p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, videoURL, nil))
		}()
		origin.check(t, p, videoURL)
		origin.wantFetches(t, 2)
	})
}

func TestLargeObjectPassesThroughFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin, dir := newFileOrigin(largeSize), t.TempDir()
		p := origin.proxy(t, withLargeObjects(dir, 1<<20), func(o *Options) {
			o.Disk.MinFree = func(s disk.Space) int64 { return s.Free - largeSize/2 }
		})
		origin.check(t, p, videoURL, "Range: bytes=100-")
		origin.check(t, p, videoURL)
		origin.wantFetches(t, 2)
		if files := largeFiles(t, dir); files != nil {
			t.Errorf("files = %v, want none", files)
		}
	})
}

func TestLargeObjectsLimitUnreadDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const diskBytes = 1 << 20
		origin := newFileOrigin(largeSize)
		p := origin.proxy(t, withLargeObjects(t.TempDir(), diskBytes))
		for i := range 8 { // downloads that clients read are not limited
			if status := origin.check(t, p, fmt.Sprint(videoURL, "?read=", i)); !strings.Contains(status, "stored") {
				t.Errorf("Cache-Status of download %d = %s, want stored", i, status)
			}
		}
		for hour := range 2 {
			origin.sent.Store(0)
			for i := range 30 {
				origin.check(t, p, fmt.Sprint(videoURL, "?", hour, "=", i), "Range: bytes=0-0")
				origin.settle()
			}
			if sent := origin.sent.Load(); sent < largeSize || sent > diskBytes/allowanceShare {
				t.Errorf("downloaded %d bytes, want %d to %d", sent, largeSize, diskBytes/allowanceShare)
			}
			time.Sleep(allowanceTime)
		}
	})
}

// discarded is an http.ResponseWriter that counts the body.
type discarded struct {
	nullWriter
	bytes int
}

func (d *discarded) Write(p []byte) (int, error) {
	d.bytes += len(p)
	return io.Discard.Write(p)
}

func TestLargeObjectStaysOutOfMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := newFileOrigin(9 << 20)
		p := origin.proxy(t, withLargeObjects(t.TempDir(), 64<<20))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		w := &discarded{nullWriter: nullWriter{}}
		for range 2 {
			p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, videoURL, nil))
		}
		runtime.ReadMemStats(&after)
		origin.wantFetches(t, 1)
		if allocated := after.TotalAlloc - before.TotalAlloc; w.bytes != 18<<20 || allocated > 2<<20 {
			t.Errorf("allocated %d bytes to send %d, want at most 2 MiB to send 18 MiB", allocated, w.bytes)
		}
	})
}

func TestLargeObjectIsCachedDespiteOneRequest(t *testing.T) {
	for _, field := range []string{
		"Cache-Control: no-store", "Cache-Control: no-cache, no-store", "Authorization: Bearer 1", `If-Match: "v0"`,
	} {
		t.Run(field, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				origin := newFileOrigin(largeSize)
				p := origin.proxy(t, withLargeObjects(t.TempDir(), 1<<20), func(o *Options) {
					o.Policy = httpcache.New(httpcache.Options{ErrorLifetime: time.Minute})
				})
				for range 2 { // before and after it is stored
					send(p, http.MethodGet, videoURL, field)
					origin.check(t, p, videoURL, "Range: bytes=0-")
					origin.settle()
					origin.etag = "" // so that a reload gets a 200
					if status := origin.check(t, p, videoURL, "Range: bytes=0-"); !strings.Contains(status, "hit") {
						t.Errorf("Cache-Status = %s, want a hit", status)
					}
				}
			})
		})
	}
}

func TestLargeObjectThatNeedsValidationIsDownloadedOnce(t *testing.T) {
	for _, control := range []string{"public, max-age=0", "no-cache"} {
		synctest.Test(t, func(t *testing.T) {
			origin := newFileOrigin(largeSize)
			origin.control, origin.pause = control, time.Second
			p := origin.proxy(t, withLargeObjects(t.TempDir(), 8<<20))
			for version := range byte(2) {
				origin.change(version)
				origin.sent.Store(0)
				for at := range 4 { // during the download
					origin.check(t, p, videoURL, fmt.Sprintf("Range: bytes=%d-%d", at, at))
				}
				origin.settle()
				origin.check(t, p, videoURL, "Range: bytes=100-")
				if sent := origin.sent.Load(); sent > largeSize+3 {
					t.Errorf("%s, version %d: downloaded %d bytes, want %d", control, version, sent, largeSize+3)
				}
			}
		})
	}
}

func TestLargeObjectReadsRefundOnlyTheirOwnDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const diskBytes = 1 << 20
		origin := newFileOrigin(largeSize)
		p := origin.proxy(t, withLargeObjects(t.TempDir(), diskBytes))
		for i := range 10 {
			origin.check(t, p, videoURL)
			origin.check(t, p, fmt.Sprint(videoURL, "?", i), "Range: bytes=0-0")
			origin.settle()
		}
		if unread := origin.sent.Load() - largeSize; unread > diskBytes/allowanceShare {
			t.Errorf("downloaded %d unread bytes, want at most %d", unread, diskBytes/allowanceShare)
		}
	})
}
