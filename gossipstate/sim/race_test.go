//go:build race

package sim

import "flag"

// raced reports whether the race detector is on. It can find nothing in a package without goroutines, and makes it ten
// times slower, so the tests then use fewer and smaller runs.
const raced = true

func init() {
	if err := flag.Set("rapid.checks", "10"); err != nil { // the command line overrides this
		panic(err)
	}
}
