//go:build e2e

package e2e

import (
	"bytes"
	bigendian "encoding/binary"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
	"klatch/proto"
)

// Packet types of memberlist, which carries klatch's gossip.
const (
	gossipLabel = 244 // followed by the cluster name
	gossipUser  = 8   // followed by a klatch message
)

// plainGossip frames a message as an unencrypted cluster would.
func plainGossip(message []byte) []byte {
	const cluster = "klatch"
	packet := append([]byte{gossipLabel, byte(len(cluster))}, cluster...)
	return append(append(packet, gossipUser), message...)
}

// forgedGossip sends forged messages to a node over UDP and TCP without knowing the cluster secret. The node must
// reject and count them.
func forgedGossip(t *testing.T, s *site) {
	n := s.nodes[0]
	if code, _, stderr := n.command("tenant", "add", "victim", "--host", "victim.example"); code != 0 {
		t.Fatal(stderr)
	}
	tenants := func() string {
		_, list, _ := n.command("tenant", "list", "-o", "json")
		return list
	}
	before, rejected := tenants(), n.counter("klatch_bus_rejected_total")
	attacker := proto.Sender{Node: "n2", Incarnation: 4711}
	items := [][]byte{
		proto.EncodeNotification(proto.TenantChanged{Name: "victim", Version: math.MaxInt64, Removed: true}),
		proto.EncodeNotification(proto.Purge{Tenant: "default", Epoch: math.MaxUint64}),
	}
	batch, _ := proto.PackBatch(attacker, 1, items, true, 1200)
	for _, message := range [][]byte{batch, proto.EncodeMessage(proto.Leave{Sender: attacker, Last: 1})} {
		datagram, err := net.Dial("udp", n.Gossip)
		if err != nil {
			t.Fatal(err)
		}
		for range 20 { // UDP packets may be lost
			_, _ = datagram.Write(plainGossip(message)) // a closed port stops the attack just as well
		}
		datagram.Close()
		stream, err := net.Dial("tcp", n.Gossip)
		if err != nil {
			t.Fatal(err)
		}
		header := append([]byte{0x81, 0xaa}, "UserMsgLen\xcd"...) // msgpack-encoded message length
		header = bigendian.BigEndian.AppendUint16(header, uint16(len(message)))
		_, _ = stream.Write(plainGossip(append(header, message...)))
		stream.Close()
	}
	testcluster.Eventually(t, func() error {
		if received := n.counter("klatch_bus_rejected_total"); received == rejected {
			return fmt.Errorf("klatch_bus_rejected_total has not increased")
		}
		return nil
	})
	if after := tenants(); after != before || !strings.Contains(after, "victim") {
		t.Errorf("forged gossip changed the tenants from %s to %s", before, after)
	}
	purged := send(t, http.MethodPost, "http://"+n.Admin+"/v1/purge", `{"all":true}`, ok)
	if bytes.Contains(purged.body, []byte("1844674407370955")) {
		t.Errorf("a forged epoch is in the store: %s", purged.body)
	}
	s.nodes.waitHealthy()
}

// leakedSecrets searches logs, metrics, events and the store for session secrets, which would allow session hijacking.
func leakedSecrets(t *testing.T, s *site) {
	n := s.nodes[0]
	events := &device{t: t, topic: "tenant"}
	leave := events.connect(n)
	var secrets []string
	for range 20 {
		created := send(t, http.MethodPost, "http://"+s.app.nonsticky+"/app?attributes=1", "",
			[]int{http.StatusCreated})
		changed := send(t, http.MethodPut, "http://"+s.app.nonsticky+"/app", "", ok, "Cookie: klatch="+created.cookie)
		secret, _, _ := strings.Cut(changed.cookie, "~")
		secrets = append(secrets, secret)
	}
	leave()
	places := map[string][]byte{"metrics": []byte(n.Metrics()), "events": fmt.Append(nil, events.events)}
	for _, n := range s.nodes {
		files, err := filepath.Glob(filepath.Join(filepath.Dir(n.LogFile), "*"))
		if err != nil {
			t.Fatal(err)
		}
		stored, err := filepath.Glob(strings.TrimPrefix(s.store, "sqlite:") + "*")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range append(files, stored...) {
			if places[file], err = os.ReadFile(file); err != nil {
				t.Fatal(err)
			}
		}
	}
	for place, content := range places {
		for _, secret := range secrets {
			if bytes.Contains(content, []byte(secret)) {
				t.Errorf("%s contains a session secret", place)
				break
			}
		}
	}
}

// queriesAgainstTheDisk requests a large page with 600 different query strings. The cached responses must not fill the
// session store.
func queriesAgainstTheDisk(t *testing.T, s *site) {
	size := func() (total int64) {
		files, err := filepath.Glob(strings.TrimPrefix(s.store, "sqlite:") + "*")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if info, err := os.Stat(file); err == nil {
				total += info.Size()
			}
		}
		return total
	}
	before := size()
	const pages = 600
	for i := range pages {
		s.page(t, http.MethodGet, fmt.Sprintf("/large?%d", i))
	}
	if grown := size() - before; grown > 10<<20 {
		t.Errorf("after %d requests for a page of 100 KiB, the session store has grown by %d MiB", pages, grown>>20)
	}
}
