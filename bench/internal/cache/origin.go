package cache

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
)

const objectsPath = "/objects/"

// origin serves the objects of a workload, and counts requests and bytes for the hit ratios.
type origin struct {
	objects         []object
	content         []byte // random; each object is a slice of it
	requests, bytes atomic.Int64
}

func newOrigin(objects []object) *origin {
	o := &origin{objects: objects, content: make([]byte, mib+maxObject)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(o.content) // never fails
	return o
}

// body returns the content of an object. Objects start at different offsets, so that clients detect a mix-up.
func (o *origin) body(id int) []byte {
	const prime = 4099
	return o.content[id*prime%mib:][:o.objects[id].size]
}

func (o *origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, objectsPath))
	if err != nil || id < 0 || id >= len(o.objects) {
		http.NotFound(w, r)
		return
	}
	body, header := o.body(id), w.Header()
	header.Set("Content-Type", "application/octet-stream")
	header.Set("Content-Length", strconv.Itoa(len(body)))
	header.Set("Cache-Control", "max-age=86400")
	if o.objects[id].uncacheable {
		header.Set("Cache-Control", "no-store")
	}
	o.requests.Add(1)
	if r.Method == http.MethodHead {
		return
	}
	// Count before sending, because the phase may end as soon as the client has the last byte.
	o.bytes.Add(int64(len(body)))
	sent, _ := w.Write(body) // an error means that the client has gone
	o.bytes.Add(int64(sent - len(body)))
}

// verify reads a response through buffer and compares it with want. It returns the number of bytes read.
func verify(response *http.Response, want, buffer []byte) (got int, err error) {
	if response.StatusCode != http.StatusOK {
		return 0, errors.New(response.Status)
	}
	for err == nil {
		var n int
		n, err = response.Body.Read(buffer)
		if !bytes.HasPrefix(want[got:], buffer[:n]) {
			return got + n, errors.New("body differs from the origin's")
		}
		got += n
	}
	if !errors.Is(err, io.EOF) {
		return got, err
	}
	if got < len(want) {
		return got, fmt.Errorf("got %d bytes, want %d", got, len(want))
	}
	return got, nil
}
