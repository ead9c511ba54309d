package config

import "testing"

func TestLiveWakesWatchersOfTheOldConfiguration(t *testing.T) {
	old, next := &Config{Cluster: "old"}, &Config{Cluster: "next"}
	l := NewLive(old)
	got, replaced := l.Watch()
	l.Set(next)
	_, again := l.Watch()
	if got != old || l.Current() != next {
		t.Fatalf("watched %q, now %q", got.Cluster, l.Current().Cluster)
	}
	select {
	case <-replaced:
	default:
		t.Error("the watcher of the old configuration was not woken")
	}
	select {
	case <-again:
		t.Error("the watcher of the new configuration was woken")
	default:
	}
}
