// Package payload generates large JSON values for sessions. The same seed and size always give the same value.
package payload

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// Realistic returns a JSON array of orders, as a view keeps the result of a search. It exceeds size bytes by less than
// one row, which has about 250. Names and words repeat, but IDs, times and amounts do not.
func Realistic(seed uint64, size int) []byte {
	random := rand.New(rand.NewPCG(seed, 0))
	oneOf := func(text string) func() string {
		words := strings.Fields(text)
		return func() string { return words[random.IntN(len(words))] }
	}
	firstName := oneOf("Ann Bob Carla Dmitri Elif Farid Grace Hiro Ines Jonas Kofi Lena Mateo Nora Omar Priya")
	lastName := oneOf("Adams Becker Chen Dubois Eriksen Fischer Garcia Haddad Ito Jones Kim Lopez Meyer Novak")
	city := oneOf("Amsterdam Berlin Chicago Dublin Edinburgh Florence Geneva Helsinki Istanbul Lisbon Madrid Oslo")
	status := oneOf("NEW PAID PACKED SHIPPED DELIVERED RETURNED")
	material := oneOf("Bamboo Ceramic Copper Cotton Glass Leather Linen Oak Steel Wool")
	product := oneOf("basket blanket bowl chair clock desk kettle lamp mirror rug shelf vase")

	value := []byte{'['}
	for {
		first, last := firstName(), lastName()
		created := time.Unix(1_700_000_000+random.Int64N(30_000_000), 0).UTC().Format(time.RFC3339)
		value = fmt.Appendf(value, `{"id":%d,"customer":"%s %s","email":"%s@example.com","city":%q,"zip":"%05d",`,
			random.IntN(10_000_000), first, last, strings.ToLower(first+"."+last), city(), random.IntN(100_000))
		value = fmt.Appendf(value, `"product":"%s %s","sku":"%06X","quantity":%d,"price":%.2f,"currency":"EUR",`,
			material(), product(), random.IntN(1<<24), 1+random.IntN(9), 500*random.Float64())
		value = fmt.Appendf(value, `"status":%q,"createdAt":%q}`, status(), created)
		if len(value) >= size-1 {
			return append(value, ']')
		}
		value = append(value, ',')
	}
}

// Random returns a JSON string of size bytes, but at least 2. It uses all printable ASCII characters that need no
// escape, so no compression can save more than a fifth.
func Random(seed uint64, size int) []byte {
	random := rand.New(rand.NewPCG(seed, 0))
	value := append(make([]byte, 0, size), '"')
	for len(value) < size-1 {
		if c := ' ' + random.Int32N('~'-' '+1); !strings.ContainsRune(`"\<>&`, c) {
			value = append(value, byte(c))
		}
	}
	return append(value, '"')
}
