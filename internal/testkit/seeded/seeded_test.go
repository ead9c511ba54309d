package seeded_test

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/testkit/seeded"
)

// play records what Go leaves to chance. Its goroutines call disturb now and then.
func play(t *testing.T, seed uint64, disturb func()) string {
	type key struct {
		n   int
		any [1]any
	}
	var log strings.Builder // Goroutines take turns, so it needs no lock.
	bubble := func(t *testing.T) {
		var wg sync.WaitGroup
		var mu sync.Mutex
		parent, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		pointers, structs, names := map[*int]bool{}, map[key]bool{}, map[string]bool{}
		for i := range 1000 { // More than fit into Go's run queue, or into one table of its maps.
			pointers[&i], structs[key{i % 7, [1]any{&i}}], names[fmt.Sprint(i)] = true, true, true
			wg.Go(func() {
				ctx, cancel := context.WithCancel(parent)
				defer cancel()
				select {
				case <-time.After(time.Second):
					fmt.Fprintln(&log, i, rand.Int())
				case <-time.After(time.Second):
					fmt.Fprintln(&log, i, cryptorand.Text())
				}
				<-ctx.Done()
				mu.Lock()
				defer mu.Unlock()
				done := make(chan bool)
				go close(done)
				if i%250 == 0 {
					disturb()
					next, stop := iter.Pull(func(func(int) bool) { disturb() })
					next()
					stop()
				}
				fmt.Fprintln(&log, i)
				<-done
			})
		}
		wg.Wait()
		for p := range pointers {
			fmt.Fprintln(&log, *p)
		}
		for k := range structs {
			fmt.Fprintln(&log, k.n)
		}
		for name := range names {
			fmt.Fprintln(&log, name)
		}
	}
	seeded.Run(seed, func() { synctest.Test(t, bubble) })
	return log.String()
}

func TestOnlyTheSeedMatters(t *testing.T) {
	if !seeded.Enabled {
		t.Skip("it needs the overlay: make simtest")
	}
	want := play(t, 1, func() {})
	if play(t, 2, func() {}) == want {
		t.Error("seeds 1 and 2 gave the same run")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(5))
	for name, disturb := range map[string]func(){
		"a collection":       runtime.GC,
		"a yield":            runtime.Gosched,
		"a slow system call": func() { _ = syscall.Nanosleep(&syscall.Timespec{Nsec: 25e6}, nil) },
		"allocation":         func() { runtime.KeepAlive(slices.Repeat([]*testing.T{t}, 1<<20)) },
		"a new map":          func() { _ = fmt.Sprint(map[int]int{1: 1, 2: 2}) },
	} {
		if play(t, 1, disturb) != want {
			t.Errorf("%s changed the run", name)
		}
	}
}
