package resp

import (
	"maps"
	"strings"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
	"klatch/store"
	"klatch/store/memory"
)

func TestListingInScriptsAndTransactions(t *testing.T) {
	st := fake.NewStore(memory.New(memory.Options{}))
	t.Cleanup(func() { st.Close() })
	server := newBareServer(t, st)
	eval := func(source string) []byte {
		var out reply
		out.texts([]string{"eval", source, "0"})
		return out.buf
	}
	// WordPress flushes a group like this. The cursor passes through a Lua number.
	const flushGroup = `local cursor, deleted = 0, 0
		repeat
			local page = redis.call('scan', cursor, 'match', 'wp:posts:*')
			cursor = tonumber(page[1])
			for _, key in ipairs(page[2]) do deleted = deleted + redis.call('del', key) end
		until cursor == 0
		return deleted`
	for _, step := range []struct {
		input []byte
		want  string
	}{
		{encode("mset " + growth.Repeat("wp:posts:# v", " ", 100) + " wp:users:1 v; dbsize"), "+OK :101"},
		{eval(flushGroup), ":100"},
		{encode("keys *"), "*1 $10 wp:users:1"},
		{
			encode("multi; del wp:users:1; set a 1; keys *; scan 0 count 20; dbsize; randomkey; exec"),
			"+OK" + strings.Repeat(" +QUEUED", 6) + " *6 :1 +OK *1 $1 a *2 $1 0 *1 $1 a :1 $1 a",
		},
		{
			eval(`redis.call('rename', 'a', 'b')
				return {redis.call('keys', '*'), redis.call('dbsize'), redis.call('randomkey')}`),
			"*3 *1 $1 b :1 $1 b",
		},
	} {
		if got := strings.Join(strings.Fields(converse(server, step.input)), " "); got != step.want {
			t.Errorf("%.60q = %q, want %q", step.input, got, step.want)
		}
	}
}

func TestListingIsCountedAsUnsupportedIfTheStoreCannotList(t *testing.T) {
	inner := memory.New(memory.Options{})
	t.Cleanup(func() { inner.Close() })
	server := newBareServer(t, fake.NewStore(struct{ store.Store }{inner}))
	got := converse(server, encode("scan 0; keys *; dbsize; randomkey; multi; scan 7; exec"))
	if strings.Count(got, "-ERR this store cannot list its keys") != 5 {
		t.Errorf("replies = %q, want 5 errors", got)
	}
	want := map[string]uint64{"scan": 2, "keys": 1, "dbsize": 1, "randomkey": 1}
	if got := server.Unsupported.Counts(); !maps.Equal(got, want) {
		t.Errorf("Counts() = %v, want %v", got, want)
	}
}

func TestScanParsesArgumentsAsRedisDoes(t *testing.T) {
	st := fake.NewStore(memory.New(memory.Options{}))
	t.Cleanup(func() { st.Close() })
	server := newBareServer(t, st)
	converse(server, encode("sadd s m"))
	const all, invalid = "*2 $1 0 *1 $1 s", "-ERR invalid cursor"
	for command, want := range map[string]string{
		"scan,": all, "scan,+0": all, "scan,-0": all, "scan,-1": all, "sscan,s,": "*2 $1 0 *1 $1 m",
		"scan,+": invalid, "scan,+-1": invalid, "scan, 0": invalid, "scan,18446744073709551616": invalid,
		"scan,0,type,SET": all, "scan,0,type,": "*2 $1 0 *0",
	} {
		var in reply
		in.texts(strings.Split(command, ","))
		if got := strings.Join(strings.Fields(converse(server, in.buf)), " "); got != want {
			t.Errorf("%q = %q, want %q", command, got, want)
		}
	}
}
