package tree

import (
	"math/rand"
	"slices"
	"strconv"
	"testing"
)

func TestAscendUnshared(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	var old Tree[int]
	for step := range 20_000 {
		key, next := strconv.Itoa(random.Intn(2000)), old.Fork()
		_, changed := old.Get(key)
		if growing := step < 8000; growing || random.Intn(50) == 0 {
			next.Put(key, step)
			changed = true
		} else {
			next.Delete(key)
		}
		var got []string
		add := func(key string) { got = append(got, key) }
		next.AscendUnshared(old, add)
		old.AscendUnshared(next, add)
		if changed && !slices.Contains(got, key) {
			t.Fatalf("step %d: %q is not among %q", step, key, got)
		}
		if len(got) > 4*most {
			t.Fatalf("step %d: visited %d keys for one change", step, len(got))
		}
		old = next
	}
}
