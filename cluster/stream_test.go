package cluster

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

const testChannel proto.Channel = 5

// publishedKeys stands in for the node records in the store. It maps a proto.Sender to an ed25519.PublicKey.
type publishedKeys struct {
	sync.Map
	lookups atomic.Int64
}

func (k *publishedKeys) lookUp(_ context.Context, peer proto.Sender) (ed25519.PublicKey, error) {
	k.lookups.Add(1)
	if key, ok := k.Load(peer); ok {
		return key.(ed25519.PublicKey), nil
	}
	return nil, errors.New("no record")
}

func (k *publishedKeys) publish(n *testNode) *testNode {
	k.Store(n.self, n.PublicKey())
	return n
}

type delivery struct {
	payload string
	before  time.Time
}

// inbox records the payloads that a node receives.
type inbox struct {
	gate atomic.Pointer[chan struct{}] // if set, the handler waits until it is closed

	mu  sync.Mutex // guards all
	all []delivery
}

func (i *inbox) option(o *setup) {
	o.Channels = map[proto.Channel]ChannelHandler{testChannel: func(_ proto.Sender, payload []byte, before time.Time) {
		if gate := i.gate.Load(); gate != nil {
			<-*gate
		}
		i.mu.Lock()
		defer i.mu.Unlock()
		i.all = append(i.all, delivery{string(bytes.TrimRight(payload, "\x00")), before})
	}}
}

func (i *inbox) deliveries() []delivery {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.all)
}

func (i *inbox) want(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, d := range i.deliveries() {
		got = append(got, d.payload)
	}
	if !slices.Equal(got, want) {
		t.Errorf("received %q, want %q", got, want)
	}
}

// wantAscending requires that the payloads are numbers in strictly ascending order, and returns them.
func (i *inbox) wantAscending(t *testing.T) (numbers []int) {
	t.Helper()
	for _, d := range i.deliveries() {
		n, err := strconv.Atoi(d.payload)
		if err != nil || len(numbers) > 0 && n <= numbers[len(numbers)-1] {
			t.Fatalf("received %q after %v, want ascending numbers", d.payload, numbers[max(len(numbers)-3, 0):])
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// subscriber starts a node that joins from and receives testChannel. change may be nil.
func (s *testNetwork) subscriber(t *testing.T, name string, from *testNode, change func(*setup)) (*testNode, *inbox) {
	t.Helper()
	box := new(inbox)
	return s.keys.publish(s.start(t, name, func(o *setup) {
		seeds(from)(o)
		o.PeerKey = s.keys.lookUp
		if box.option(o); change != nil {
			change(o)
		}
	})), box
}

// publisher starts the first node. change may be nil.
func (s *testNetwork) publisher(t *testing.T, change func(*setup)) *testNode {
	t.Helper()
	return s.keys.publish(s.start(t, "a", func(o *setup) {
		o.PeerKey = s.keys.lookUp
		if new(inbox).option(o); change != nil {
			change(o)
		}
	}))
}

func (n *testNode) awaitStreams(t testing.TB, want int) {
	t.Helper()
	testkit.WaitFor(t, maxWait, fmt.Sprintf("%s has %d streams", n.name, want), func() bool {
		return n.Stats().Streams.Peers == want
	})
}

// stream sends text, and lets it arrive.
func (n *testNode) stream(text string) {
	n.Send(testChannel, []byte(text), n.now())
	time.Sleep(framePause + 5*time.Millisecond)
}

func TestStreamDeliversOverSockets(t *testing.T) {
	var box inbox
	var keys publishedKeys
	options := func(o *setup) { box.option(o); o.PeerKey = keys.lookUp }
	a := keys.publish(startNode(t, "a", options))
	keys.publish(startNode(t, "b", func(o *setup) { seeds(a)(o); options(o) }))
	a.awaitStreams(t, 1)
	largest := string(bytes.Repeat([]byte("x"), MaxPayloadBytes))
	for _, payload := range []string{"", largest, largest + "x", "last"} {
		a.Send(testChannel, []byte(payload), time.Time{})
	}
	testkit.WaitFor(t, maxWait, "three payloads arrive", func() bool { return len(box.deliveries()) == 3 })
	if got, want := box.deliveries(), []delivery{{}, {payload: largest}, {payload: "last"}}; !slices.Equal(got, want) {
		t.Errorf("received %.20v, want %.20v", got, want)
	}
	if got := a.Stats().Streams.Dropped; got != 1 {
		t.Errorf("dropped %d payloads, want the one that is too large", got)
	}
}

func TestStreamReachesOnlyPeersWithTheChannelAndKey(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.publisher(t, nil)
		b, box := network.subscriber(t, "b", a, nil)
		_, unasked := network.subscriber(t, "c", a, func(o *setup) {
			o.Channels = map[proto.Channel]ChannelHandler{testChannel + 1: o.Channels[testChannel]}
		})
		d, otherKey := network.subscriber(t, "d", a, nil)
		network.keys.Store(d.self, b.PublicKey())
		e, noKey := network.subscriber(t, "e", a, nil)
		network.keys.Delete(e.self)
		_, otherStore := network.subscriber(t, "f", a, func(o *setup) { o.Meta.StoreID = "other" })
		network.start(t, "older", seeds(a))
		time.Sleep(5 * time.Second)
		a.stream("hello")
		box.want(t, "hello")
		for _, none := range []*inbox{unasked, otherKey, noKey, otherStore} {
			none.want(t)
		}
		for _, untrusted := range []*testNode{d, e} {
			if got := untrusted.Stats().Streams.Peers; got != 0 {
				t.Errorf("%s can send to %d peers, want none", untrusted.name, got)
			}
		}
		sent, received := a.Stats().Streams, b.Stats().Streams
		if sent.Peers != 2 || sent.Sent != 1 || received.Received != 1 {
			t.Errorf("sender: %+v, receiver: %+v, want 2 peers and 1 payload", sent, received)
		}
	})
}

func TestStreamPausesOnlyBetweenPartialFrames(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.publisher(t, nil)
		_, box := network.subscriber(t, "b", a, nil)
		a.awaitStreams(t, 1)
		for _, step := range []struct {
			payloads, bytes int
			wait            time.Duration
			want            int
		}{
			{1, 1, framePause / 2, 1},               // at once
			{2, 1, framePause / 4, 1},               // during the pause
			{0, 0, framePause / 2, 3},               // after it
			{3, MaxPayloadBytes, 2 * framePause, 6}, // after one more pause, not three
		} {
			for range step.payloads {
				a.Send(testChannel, make([]byte, step.bytes), time.Time{})
			}
			if time.Sleep(step.wait); len(box.deliveries()) != step.want {
				t.Errorf("%+v: %d payloads have arrived", step, len(box.deliveries()))
			}
		}
	})
}

func TestStreamDropsForASlowPeerOnly(t *testing.T) {
	for _, tt := range []struct{ size, count int }{{32 << 10, 300}, {100, 3 * maxOutboxEntries}} {
		simulate(t, func(t *testing.T, network *testNetwork) {
			a := network.publisher(t, nil)
			b, slow := network.subscriber(t, "b", a, nil)
			_, fast := network.subscriber(t, "c", a, nil)
			a.awaitStreams(t, 2)
			time.Sleep(time.Second)
			barriers, gate := len(b.allBarriers()), make(chan struct{})
			slow.gate.Store(&gate)
			for i := range tt.count {
				payload := make([]byte, tt.size)
				copy(payload, strconv.Itoa(i))
				if a.Send(testChannel, payload, time.Time{}); i%50 == 0 {
					time.Sleep(20 * time.Millisecond)
				}
			}
			a.say("news")
			time.Sleep(50 * time.Millisecond)
			if !b.received("a", "news") || len(b.allBarriers()) != barriers {
				t.Errorf("invalidation received: %v, barriers: %v, want true and no new barrier",
					b.received("a", "news"), b.allBarriers())
			}
			close(gate)
			time.Sleep(time.Second)
			got, dropped := slow.wantAscending(t), int(a.Stats().Streams.Dropped)
			if dropped == 0 || len(got)+dropped != tt.count || got[len(got)-1] != tt.count-1 {
				t.Errorf("the slow peer received %d and lost %d of %d, want some lost, and the newest received",
					len(got), dropped, tt.count)
			}
			if got := len(fast.wantAscending(t)); got != tt.count {
				t.Errorf("the fast peer received %d, want %d", got, tt.count)
			}
			o := &a.peerStreams.outbox
			o.mu.Lock()
			defer o.mu.Unlock()
			if o.bytes != 0 || o.first != o.end {
				t.Errorf("the outbox retains %d bytes in %d entries, want none", o.bytes, o.end-o.first)
			}
		})
	}
}

// The nodes' clocks differ in offset and rate, the receiver's stops for a while, the network stalls, and payloads are
// sent long after their time.
func TestStreamTimeIsNeverLate(t *testing.T) {
	for seed := range uint64(4) {
		simulate(t, func(t *testing.T, network *testNetwork) {
			random, start := rand.New(rand.NewPCG(seed, 0)), time.Now()
			skewed := func(offset time.Duration, rate float64, stop time.Duration) func(*setup) {
				return func(o *setup) {
					o.probeInterval, o.syncInterval = time.Second, time.Minute
					o.Now = func() time.Time {
						passed := time.Since(start)
						passed -= min(max(passed-5*time.Second, 0), stop)
						return start.Add(offset + time.Duration(float64(passed)*rate))
					}
				}
			}
			a := network.publisher(t, skewed(time.Duration(random.IntN(3)-1)*time.Hour, 0.5+random.Float64(), 0))
			b, box := network.subscriber(t, "b", a, skewed(0, 0.5+random.Float64(), 2*time.Second))
			a.awaitStreams(t, 1)
			network.SetConditions(netsim.Conditions{Delay: time.Millisecond, Jitter: 50 * time.Millisecond})
			var onA, onB []time.Time // the same instants
			var sent []int           // indexes of the above, by payload
			for i := range 300 {
				time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond)
				onA, onB = append(onA, a.now()), append(onB, b.now())
				sent = append(sent, i-random.IntN(i+1)*random.IntN(2))
				a.Send(testChannel, []byte(strconv.Itoa(i)), onA[sent[i]])
				switch random.IntN(40) {
				case 0:
					network.Freeze(netsim.Addr(2))
				case 1:
					b.peerStreams.restart()
				case 2, 3, 4, 5, 6, 7, 8, 9:
					network.Thaw(netsim.Addr(2))
				}
			}
			network.Thaw(netsim.Addr(2))
			time.Sleep(5 * time.Second)
			timed := 0
			for i, n := range box.wantAscending(t) {
				before := box.deliveries()[i].before
				if before.After(onB[sent[n]]) {
					t.Errorf("seed %d: payload %d has the time %v, want at most %v", seed, n, before, onB[sent[n]])
				}
				if !before.IsZero() {
					timed++
				}
			}
			if timed == 0 {
				t.Errorf("seed %d: no payload had a time", seed)
			}
		})
	}
}

func TestStreamTimeIsClose(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.publisher(t, nil)
		_, box := network.subscriber(t, "b", a, nil)
		time.Sleep(10 * time.Second)
		for i := range 50 {
			at, limit := time.Now(), busyTick
			if a.stream("x"); i < 11 { // until the first tick that a payload has caused
				limit = idleTick
			}
			if early := at.Sub(box.deliveries()[i].before); early > limit+2*time.Millisecond {
				t.Errorf("payload %d has a time that is %v early, want at most %v and the latency", i, early, limit)
			}
		}
	})
}

func TestStreamFollowsKeysAndFailures(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.publisher(t, nil)
		b, box := network.subscriber(t, "b", a, nil)
		a.awaitStreams(t, 1)
		b.awaitStreams(t, 1)
		network.keys.Clear() // a store outage
		setKeys := func(n *testNode, keys ...[]byte) {
			if err := n.SetKeys(keys); err != nil {
				t.Fatal(err)
			}
			time.Sleep(200 * time.Millisecond)
		}
		fresh := bytes.Repeat([]byte("k"), 32)
		for _, keys := range [][][]byte{{testKey, fresh}, {fresh, testKey}, {fresh}} {
			setKeys(a, keys...)
			setKeys(b, keys...)
		}
		a.stream("rotated")

		a.SetStore("restored", "")
		time.Sleep(time.Second)
		a.stream("from another store")
		b.SetStore("restored", "")
		a.awaitStreams(t, 1)
		a.stream("restored")

		network.keys.publish(a)
		network.keys.publish(b) // they will declare each other dead
		network.Freeze(netsim.Addr(2))
		time.Sleep(2 * tickTimeout)
		a.stream("while frozen")
		network.Thaw(netsim.Addr(2))
		a.awaitStreams(t, 1)
		a.stream("thawed")

		setKeys(b, testKey)
		a.stream("without a common gossip key")
		box.want(t, "rotated", "restored", "thawed")
	})
}

// tappedTransport records what its node writes to streams.
type tappedTransport struct {
	Transport
	mu    sync.Mutex // guards conns, and their writes
	conns []*tappedConn
}

type tappedConn struct {
	net.Conn
	mu     *sync.Mutex
	writes [][]byte
}

func (t *tappedTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	conn, err := t.Transport.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.conns = append(t.conns, &tappedConn{Conn: conn, mu: &t.mu})
	return t.conns[len(t.conns)-1], nil
}

func (c *tappedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	c.writes = append(c.writes, bytes.Clone(p))
	c.mu.Unlock()
	return c.Conn.Write(p)
}

// stream returns the last connection that began with the greeting of a stream.
func (t *tappedTransport) stream(g *guard) (conn net.Conn, writes [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.conns {
		if len(c.writes) > 0 {
			if _, plain, _ := g.stream(bytes.NewReader(c.writes[0])); len(plain) > 0 && plain[0] == kindStream {
				conn, writes = c.Conn, c.writes
			}
		}
	}
	return conn, writes
}

// The thief has the gossip key, a's certificate with its public key, and a recording of a's stream.
func TestStreamResistsAStolenGossipKey(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		var tap tappedTransport
		a := network.publisher(t, func(o *setup) { tap.Transport, o.Transport = o.Transport, &tap })
		b, box := network.subscriber(t, "b", a, nil)
		a.awaitStreams(t, 1)
		a.stream("a session")
		original, recorded := tap.stream(a.guard)
		if original == nil {
			t.Fatal("the tap has recorded no stream")
		}
		frame := recorded[len(recorded)-1]
		if bytes.Contains(frame, []byte("session")) || a.guard.open(frame, nil) != nil {
			t.Error("the gossip key reveals the payload")
		}
		thief, err := network.Transport(netsim.Addr(99))
		if err != nil {
			t.Fatal(err)
		}
		own, err := newCertificate()
		if err != nil {
			t.Fatal(err)
		}
		forge := func(payload string, certificates ...tls.Certificate) func(net.Conn) {
			return func(conn net.Conn) {
				_, _ = conn.Write(recorded[0])
				client := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, Certificates: certificates})
				if err := client.Handshake(); err != nil {
					t.Fatal(err)
				}
				stream := &streamConn{conn: client}
				_ = stream.write(appendEntry(stream.newFrame(), testChannel, 1, []byte(payload)))
			}
		}
		attack := func(write func(net.Conn)) {
			conn, err := thief.DialTimeout(b.address(), time.Second)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(time.Second))
			write(conn)
			_, _ = io.Copy(io.Discard, conn)
		}
		copied := tls.Certificate{Certificate: a.peerStreams.certificate.Certificate, PrivateKey: own.PrivateKey}
		attack(func(conn net.Conn) { _, _ = conn.Write(bytes.Join(recorded, nil)) })
		attack(forge("no certificate"))
		attack(forge("own certificate", own))
		attack(forge("copied certificate", copied))
		a.stream("undisturbed")
		if _, err := original.Write(frame); err != nil { // a replay within the connection
			t.Errorf("the attacks have closed the sender's stream: %v", err)
		}
		time.Sleep(time.Second)
		a.stream("reconnected")
		attack(forge("with the private key", a.peerStreams.certificate)) // shows that nothing else was missing
		box.want(t, "a session", "undisturbed", "reconnected", "with the private key")
	})
}

func TestStreamKeyLookupsAreBounded(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.publisher(t, nil)
		network.subscriber(t, "b", a, nil)
		time.Sleep(10 * time.Second)
		if got := network.keys.lookups.Swap(0); got != 2 {
			t.Errorf("two nodes made %d lookups, want one each", got)
		}
		// Members that a holder of the gossip key has invented. Most leave again at once.
		invented := func(i int) proto.Sender { return proto.Sender{Node: "x", Incarnation: uint64(i + 1)} }
		for i := range 1000 {
			a.peerStreams.track(&peer{sender: invented(i), meta: proto.NodeMeta{Channels: 1}})
			if time.Sleep(time.Millisecond); i%10 > 0 {
				a.peerStreams.leave(invented(i))
			}
		}
		if got, most := network.keys.lookups.Load(), int64(time.Second/lookupPause); got == 0 || got > most {
			t.Errorf("%d lookups in a second, want 1 to %d", got, most)
		}
	})
}

func FuzzStreamFrame(f *testing.F) {
	frame := appendEntry(appendEntry(nil, testChannel, 300, []byte("one")), testChannel+1, 0, nil)
	for i := range len(frame) + 1 {
		f.Add(frame[:i])
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		var box inbox
		var opts setup
		box.option(&opts)
		_ = (&peerStreams{handlers: opts.Channels}).deliver(proto.Sender{}, frame, new(ticks))
		for _, d := range box.deliveries() {
			if !bytes.Contains(frame, []byte(d.payload)) || !d.before.IsZero() {
				t.Errorf("delivered %+v, want a part of the frame, without a time", d)
			}
		}
	})
}
