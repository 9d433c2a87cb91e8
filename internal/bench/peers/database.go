package peers

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// pouchdb is the path of pouchdb-server, relative to the directory of the klatch binary. "make tools" installs it there.
const pouchdb = "pouchdb/node_modules/pouchdb-server/bin/pouchdb-server"

// StartDatabase starts pouchdb-server, which has the API of CouchDB, and creates an empty database in memory. Binaries
// is the directory of the klatch binary. The caller must call Stop.
func StartDatabase(ctx context.Context, binaries, name string) (*Cache, error) {
	program := filepath.Join(binaries, pouchdb)
	if _, err := os.Stat(program); err != nil {
		return nil, fmt.Errorf("%w: pouchdb-server; run make tools", ErrMissing)
	}
	node, err := find("node")
	if err != nil {
		return nil, err
	}
	return launch("pouchdb-server", 1, func(c *Cache, ports []int) error {
		c.Addresses = []string{loopback(ports[0])}
		command := exec.Command(node, program, "--in-memory", "--no-stdout-logs", "--host", "127.0.0.1", "--port", strconv.Itoa(ports[0]))
		if err := c.run(ctx, "database", command); err != nil {
			return err
		}
		return create(ctx, "http://"+c.Addresses[0]+"/"+name)
	})
}

func create(ctx context.Context, database string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, database, strings.NewReader(""))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusCreated {
		return fmt.Errorf("create %s: %s", database, response.Status)
	}
	return nil
}
