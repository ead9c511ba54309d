// Package search groups the long searches for bugs: fuzzing, planted mistakes, model checking, and the
// comparison of rebalancing with Ganeti's.
package search
