package cephhost

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

// recorder agrees to everything, and keeps the command lines.
type recorder []string

func (r *recorder) Run(_ context.Context, args []string, _ string) (stdout, stderr []byte, err error) {
	*r = append(*r, strings.Join(args, " "))
	return nil, nil, nil
}

func TestOnlyHostsWithDaemonsAsk(t *testing.T) {
	const ceph = "--id haven-check --format=json "
	for _, c := range []struct {
		sockets string
		want    []string
	}{
		{"", nil},
		{"ceph-client.libvirt.7.asok ceph-mgr.a.asok guests/ceph-client.qemu.asok", nil},
		{"ceph-mon.kvm-1.example.asok ceph-osd.0.asok ceph-osd.12.asok", []string{ceph + "mon ok-to-stop kvm-1.example", ceph + "osd ok-to-stop 0 12"}},
		{"4b5c8c0a-ff60-454b-a1b4-9747aa737d19/ceph-osd.3.asok", []string{ceph + "osd ok-to-stop 3"}},
	} {
		var ran recorder
		sockets := fstest.MapFS{}
		for name := range strings.FieldsSeq(c.sockets) {
			sockets[name] = &fstest.MapFile{}
		}
		w := Watcher{Sockets: sockets, Program: &ran}
		if before := w.Latest(); (before.State == Unknown) != (c.want != nil) {
			t.Errorf("%q: before the first answer, got %+v", c.sockets, before)
		}
		if a := w.Ask(t.Context()); !slices.Equal(ran, c.want) || (a.State == NoDaemons) != (c.want == nil) {
			t.Errorf("%q: ran %q, and got %+v", c.sockets, ran, a)
		}
	}
}

func TestOldAnswerIsUnknown(t *testing.T) {
	if a := (Answer{State: MayStop, Age: maxAge}).After(time.Second); a.State != Unknown {
		t.Errorf("got %+v", a)
	}
	if a := (Answer{}).After(time.Hour); a != (Answer{}) {
		t.Errorf("without daemons, got %+v", a)
	}
}
