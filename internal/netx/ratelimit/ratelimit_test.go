package ratelimit

import (
	"fmt"
	"testing"
	"time"
)

const (
	every = 10 * time.Millisecond
	burst = 50
	most  = 100
)

// One address that asks too much is refused, others are not, and it may ask again later.
func TestTake(t *testing.T) {
	l, now := New(every, burst, most), time.Unix(0, 0)
	allowed := 0
	for range 2 * burst {
		if l.Take("10.0.0.1", 1, now) {
			allowed++
		}
	}
	if allowed != burst {
		t.Errorf("%d times at once were allowed, want %d", allowed, burst)
	}
	if l.HasToken("10.0.0.1", now) || l.HasToken("::ffff:10.0.0.1", now) || !l.HasToken("10.0.0.2", now) || !l.Take("10.0.0.2", 1, now) {
		t.Error("another address pays for it, or the same one, written in another way, does not")
	}
	if now = now.Add(5 * every); !l.Take("10.0.0.1", 10, now) {
		t.Error("it was refused later")
	}
	if now = now.Add(5 * every); l.HasToken("10.0.0.1", now) || l.Take("10.0.0.1", 1, now) {
		t.Error("it owed 5 and paid back 5, and has one left")
	}
}

func TestNetworks(t *testing.T) {
	l, now := New(every, burst, most), time.Unix(0, 0)
	for i := range burst {
		l.Take(fmt.Sprintf("2001:db8::%d", i+1), 1, now)
	}
	if l.HasToken("2001:db8::ffff", now) || !l.HasToken("2001:db8:0:1::1", now) {
		t.Error("a network of 64 bits is not counted as one address")
	}
}

// However many addresses ask, the memory for them is bounded; those that are quiet make
// room for new ones.
func TestForgets(t *testing.T) {
	l, now := New(every, burst, most), time.Unix(0, 0)
	for i := range most {
		if !l.Take(fmt.Sprintf("10.0.0.%d", i), 1, now) {
			t.Fatalf("address %d was refused", i)
		}
	}
	if l.Take("10.0.1.1", 1, now) || len(l.all) != most {
		t.Errorf("%d addresses are remembered", len(l.all))
	}
	if !l.Take("10.0.1.1", 1, now.Add(time.Second)) || len(l.all) != 1 {
		t.Errorf("a second later %d addresses are remembered", len(l.all))
	}
}
