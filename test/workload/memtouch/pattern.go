package main

import (
	"fmt"
	"math/rand/v2"
)

// pattern returns what picks the page that is written next, of so many.
func pattern(name string, pages int) (next func() int, err error) {
	switch name {
	case "uniform":
		return func() int { return rand.IntN(pages) }, nil
	case "sparse":
		return func() int { return rand.IntN(pages) &^ 15 }, nil
	case "hot":
		hot := max(pages/10, 1)
		return func() int {
			if rand.IntN(10) > 0 {
				return rand.IntN(hot)
			}
			return rand.IntN(pages)
		}, nil
	case "sequential":
		at := -1
		return func() int {
			at = (at + 1) % pages
			return at
		}, nil
	}
	return nil, fmt.Errorf("pattern %q: want uniform, sparse, hot or sequential", name)
}
