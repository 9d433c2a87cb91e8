package races

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
)

// searchDelay stands for the pause of a node before it asks the others.
const searchDelay = 200 * time.Millisecond

func TestRivalsFindTheLastWriterOnAnyNode(t *testing.T) {
	for name, c := range map[string]struct {
		attribute string
		counts    Counts
		missed    Overlap
		want      []Route
	}{
		"on this node":       {"cart", Counts{Refused: 1}, Overlap{"ann", 1, 2}, []Route{{Path: "/add/*"}}},
		"on another":         {"cart", Counts{Overwritten: 1}, Overlap{"ann", 1, 4}, []Route{{Path: "/remove"}}},
		"only what it read":  {"stamp", Counts{Dropped: 1}, Overlap{"ann", 2, 3}, []Route{{Path: "/remove"}}},
		"no innocent route":  {"cart", Counts{Refused: 1}, Overlap{"ann", 3, 4}, nil},
		"no other session's": {"cart", Counts{Refused: 1}, Overlap{"bob", 1, 5}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			log := NewLog()
			here, peer := NewRivals(log), NewRivals(NewLog())
			go here.Resolve(t.Context().Done(), func(queries []Query) [][]Write {
				time.Sleep(searchDelay)
				return [][]Write{here.Find(queries), nil, peer.Find(queries)} // one node does not respond
			})
			e := Entry{Attribute: c.attribute, Route: Route{Path: "/checkout/7"}, Counts: c.counts, Last: noon}
			log.AddConflict("shop", e)
			here.Search("shop", e, c.missed)
			synctest.Wait()

			// The saves have been stored, but their nodes learn that only after the conflict.
			here.Saved("shop", "ann", 2, Route{Path: "/add/4711"}, slices.Values([]string{"cart"}))
			peer.Saved("shop", "ann", 3, Route{Path: "/remove"}, slices.Values([]string{"cart"}))
			here.Saved("shop", "ann", 4, Route{Path: "/language"}, slices.Values([]string{"lang"}))
			here.Saved("blog", "ann", 4, Route{Path: "/other-tenant"}, slices.Values([]string{"cart"}))
			here.Saved("shop", "ann", 5, Route{Path: "/later"}, slices.Values([]string{"cart"}))
			time.Sleep(time.Second)
			log.AddConflict("shop", e)
			if got := log.Entries("shop", noon)[0].First; !slices.Equal(got, c.want) {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestRivalsAreBounded(t *testing.T) {
	r := NewRivals(NewLog())
	for version := range proto.Version(maxWrites) {
		r.Saved("shop", "ann", version+1, Route{}, slices.Values([]string{"cart"}))
		r.Search("shop", overwritten("cart", Route{}), Overlap{"ann", 1, 2}) // nothing receives it
	}
	cart := keyOf("shop", "ann", "cart")
	got := r.Find([]Query{{cart, 0, maxWrites / 2}, {cart, 0, maxWrites}})
	if want := []Write{{}, {Version: maxWrites}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
