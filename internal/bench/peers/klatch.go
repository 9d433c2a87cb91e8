package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"klatch/internal/secret"
	"klatch/internal/sys/clock"
)

// StartKlatch starts a cluster of caching proxies in front of an origin. Its nodes run the binary of this process. Keep
// is the size of each node's cache in bytes. Settings are more flags for klatch serve. The caller must call Stop.
func StartKlatch(ctx context.Context, nodes int, origin string, keep int64, settings ...string) (*Cache, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	const each = 4 // ports for each node
	return launch("klatch", each*nodes, func(c *Cache, ports []int) error {
		// The nodes read the secret from the directory of the store.
		if _, err := secret.File(filepath.Join(c.dir, secret.FileName)).Make(); err != nil {
			return err
		}
		for i := range nodes {
			own := ports[each*i:]
			name := "n" + strconv.Itoa(i+1)
			c.Addresses, c.APIs = append(c.Addresses, loopback(own[0])), append(c.APIs, loopback(own[1]))
			args := append([]string{"serve", "--name", name, "--proxy", loopback(own[0]), "--origin", "http://" + origin,
				"--http", loopback(own[1]), "--admin", loopback(own[2]), "--gossip", loopback(own[3]), "--join", loopback(ports[each-1]),
				"--store", "sqlite:" + filepath.Join(c.dir, "klatch.db"), "--cache.max-bytes", strconv.FormatInt(keep, 10),
				"--cache.max-object-bytes", strconv.Itoa(16 << 20), "--purge-from", "127.0.0.1", "--drain-grace", "0s", "--log-level", "warn"}, settings...)
			if err := c.run(ctx, name, exec.Command(binary, args...)); err != nil {
				return err
			}
		}
		for i := range nodes {
			if err := awaitMembers(ctx, loopback(ports[each*i+2]), nodes); err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitMembers waits until the node sees the given number of ready members.
func awaitMembers(ctx context.Context, admin string, nodes int) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	for {
		ready, err := readyMembers(ctx, admin)
		if err == nil && ready == nodes {
			return nil
		}
		if clock.Sleep(ctx, pollPause) != nil {
			return fmt.Errorf("the node at %s sees %d of %d ready members: %w", admin, ready, nodes, errors.Join(err, ctx.Err()))
		}
	}
}

func readyMembers(ctx context.Context, admin string) (ready int, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/v1/cluster", nil)
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	var cluster struct{ Members []struct{ State string } }
	if err := json.NewDecoder(response.Body).Decode(&cluster); err != nil {
		return 0, err
	}
	for _, m := range cluster.Members {
		if m.State == "ready" {
			ready++
		}
	}
	return ready, nil
}
