package resp

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"strconv"
	"testing"
	"testing/synctest"
)

// roundTrip sends one command and returns its reply, or nil for a null reply.
func (c *testClient) roundTrip(args ...string) *string {
	c.t.Helper()
	c.send(args)
	return c.readReply()
}

// send pipelines commands.
func (c *testClient) send(commands ...[]string) {
	c.t.Helper()
	text := ""
	for _, args := range commands {
		text += fmt.Sprintf("*%d\r\n", len(args))
		for _, a := range args {
			text += fmt.Sprintf("$%d\r\n%s\r\n", len(a), a)
		}
	}
	if _, err := io.WriteString(c.net, text); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testClient) readReply() *string {
	c.t.Helper()
	line, err := c.replies.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	if line[0] != '$' {
		return &line
	}
	size, _ := strconv.Atoi(line[1 : len(line)-2])
	if size < 0 {
		return nil
	}
	resp := make([]byte, size+2)
	if _, err := io.ReadFull(c.replies, resp); err != nil {
		c.t.Fatal(err)
	}
	found := string(resp[:size])
	return &found
}

// webRequest simulates an express-session request, which loads the session, modifies it and saves it one or more times.
type webRequest struct {
	session map[string]any // includes the version token
	known   map[string]any // as last read or saved by this request
}

func load(c *testClient, key string) *webRequest {
	c.send([]string{"GET", key})
	return loaded(c)
}

// loaded reads the reply to a GET that has already been sent and returns the request.
func loaded(c *testClient) *webRequest {
	text := c.readReply()
	if text == nil {
		return nil
	}
	r := &webRequest{}
	for _, to := range []*map[string]any{&r.session, &r.known} {
		if err := json.Unmarshal([]byte(*text), to); err != nil {
			c.t.Fatalf("decode session %s: %v", *text, err)
		}
	}
	delete(r.known, tokenMember)
	return r
}

func (r *webRequest) save(c *testClient, key string) {
	text, err := json.Marshal(r.session)
	if err != nil {
		c.t.Fatal(err)
	}
	if resp := c.roundTrip("SET", key, string(text), "EX", "1000"); *resp != "+OK\r\n" {
		c.t.Fatalf("SET = %q, want +OK", *resp)
	}
}

// Concurrent requests save in arbitrary order. A change to a member must survive until a later save changes that
// member.
func TestSessionMergeLosesNoUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		for seed := range uint64(100) {
			random := rand.New(rand.NewPCG(seed, 0))
			key, want := fmt.Sprint("sess:", seed), map[string]any{"a": 1.0, "b": 1.0}
			(&webRequest{session: want}).save(c, key)
			var running []*webRequest
			for range 40 {
				if len(running) < 5 && random.IntN(2) == 0 {
					running = append(running, load(c, key))
					continue
				}
				if len(running) == 0 {
					continue
				}
				i := random.IntN(len(running))
				r := running[i]
				for range random.IntN(3) {
					if name := string(rune('a' + random.IntN(5))); random.IntN(5) == 0 {
						delete(r.session, name)
					} else {
						r.session[name] = float64(random.IntN(4))
					}
				}
				for _, name := range []string{"a", "b", "c", "d", "e"} {
					now, there := r.session[name]
					if known, was := r.known[name]; now == known && there == was {
						continue
					}
					if there {
						want[name], r.known[name] = now, now
					} else {
						delete(want, name)
						delete(r.known, name)
					}
				}
				r.save(c, key)
				got := load(c, key).known
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d: the session is %v, want %v", seed, got, want)
				}
				if random.IntN(3) == 0 {
					running = append(running[:i], running[i+1:]...)
				}
			}
		}
	})
}

// A client that multiplexes requests over one connection may read a session in the same pipeline that modified it.
func TestSessionMergeInPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.send([]string{"SET", "sess:a", `{"a":1}`}, []string{"GET", "sess:a"})
		c.readReply()
		slow := loaded(c)
		fast := load(c, "sess:a")
		fast.session["a"] = 3
		fast.save(c, "sess:a")
		slow.session["b"] = 1
		slow.save(c, "sess:a")
		if got, want := load(c, "sess:a").known, map[string]any{"a": 3.0, "b": 1.0}; !reflect.DeepEqual(got, want) {
			t.Errorf("the session is %v, want %v", got, want)
		}
	})
}

func TestSessionStaysDeletedAfterLogout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		(&webRequest{session: map[string]any{"user": "ann"}}).save(c, "sess:a")
		slow := load(c, "sess:a")
		c.roundTrip("DEL", "sess:a")
		slow.save(c, "sess:a")
		if found := c.roundTrip("GET", "sess:a"); found != nil {
			t.Errorf("GET after logout = %s, want null", *found)
		}

		// Some libraries copy every member into a new session at login.
		copied := &webRequest{session: maps.Clone(slow.session)}
		copied.save(c, "sess:b")
		if r := load(c, "sess:b"); r == nil || r.session["user"] != "ann" {
			t.Errorf("new session = %v, want user ann", r)
		}
		if found := c.roundTrip("GET", "other"); found != nil {
			t.Errorf("GET other = %s, want null", *found)
		}
		c.roundTrip("SET", "other", `{"x":1}`)
		if found := c.roundTrip("GET", "other"); *found != `{"x":1}` {
			t.Errorf("GET of a non-session key = %s, want it unchanged", *found)
		}
	})
}

func TestSessionKeyKeepsOtherValuesExactly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		values := []string{`{"a":1}.signature`, `{hello}`, `{"a":1}{"b":2}`, `{"a":1,}`, "{\"\xff\":1}", `[{}]`, ""}
		const object = `{"a": [1, {"b":"c"}], "d":null}`
		for i := range len(object) { // most objects that lack one byte are invalid
			if text := object[:i] + object[i+1:]; !json.Valid([]byte(text)) {
				values = append(values, text)
			}
		}
		for _, want := range values {
			c.roundTrip("set", "sess:a", want)
			if got := *c.roundTrip("get", "sess:a"); got != want {
				t.Errorf("GET = %q, want %q", got, want)
			}
		}
	})
}
