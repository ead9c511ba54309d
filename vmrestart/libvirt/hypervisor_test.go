package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// P1: only a VM that is gone counts as failed.
func TestStartCountsAsFailedOnlyIfTheVMIsGone(t *testing.T) {
	const lock = `Failed to get "write" lock`
	tests := []struct {
		name    string
		domain  *libvirttest.Domain
		fail    string
		process bool
		hang    uint32
		down    bool
		want    vmrestart.Outcome
	}{
		{name: "starts", domain: libvirttest.ShutOff(1), want: vmrestart.Started},
		{name: "runs already", domain: libvirttest.Running(1), want: vmrestart.Started},
		{name: "fails", domain: libvirttest.ShutOff(1), fail: "no", want: vmrestart.Failed},
		{name: "is locked", domain: libvirttest.ShutOff(1), fail: lock, want: vmrestart.Locked},
		{name: "finds no memory", domain: libvirttest.ShutOff(1), fail: "cannot set up guest memory 'pc.ram': Cannot allocate memory", want: vmrestart.Full},
		{name: "fails, process remains", domain: libvirttest.ShutOff(1), fail: "no", process: true, want: vmrestart.Unclear},
		{name: "is locked, process remains", domain: libvirttest.ShutOff(1), fail: lock, process: true, want: vmrestart.Unclear},
		{name: "gets no answer", domain: libvirttest.ShutOff(1), hang: libvirttest.ProcCreate, want: vmrestart.Unclear},
		{name: "is not begun", domain: libvirttest.ShutOff(1), hang: libvirttest.ProcSaved, want: vmrestart.Failed},
		{name: "no libvirtd", down: true, want: vmrestart.Failed},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := libvirttest.NewFake(t)
			if tt.domain != nil {
				f.Domains = []*libvirttest.Domain{tt.domain}
			}
			if tt.fail != "" {
				f.Fail(libvirttest.ProcCreate, lv.ErrInternalError, tt.fail)
			}
			if tt.hang != 0 {
				f.Hang(tt.hang)
			}
			if tt.down {
				f.Stop()
			}
			c := newClient(t, f, func(o *Options) {
				if tt.process {
					o.ProcRoot = libvirttest.FakeProc(t, libvirttest.VMNumber(1))
				}
			})
			ctx := t.Context()
			if tt.hang != 0 {
				ctx = shortContext(t)
			}
			got, err := Hypervisor{Client: c}.Start(ctx, libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)))
			if got != tt.want || (err == nil) != (tt.want == vmrestart.Started) {
				t.Errorf("Start() = %v, %v, want %v", got, err, tt.want)
			}
		})
	}
}

// A start that always takes longer than its caller waits must still end, or the VM is never tried on another host.
func TestFailureAfterTheTimeoutIsReported(t *testing.T) {
	tests := []struct {
		name    string
		fail    string
		code    lv.ErrorNumber
		process bool
		age     time.Duration // between the failure and the next start
		want    vmrestart.Outcome
		creates int
	}{
		{name: "failed", fail: "hook script timed out", want: vmrestart.Failed, creates: 1},
		{name: "locked", fail: "resource busy: Lockspace resource '/a.img' is locked", code: lv.ErrResourceBusy, want: vmrestart.Locked, creates: 1},
		{name: "P1: a process remains", fail: "hook script timed out", process: true, want: vmrestart.Unclear, creates: 1},
		{name: "long ago", fail: "hook script timed out", age: keepFailureFor, want: vmrestart.Failed, creates: 2},
		{name: "started", want: vmrestart.Started, creates: 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
			if tt.fail != "" {
				f.Fail(libvirttest.ProcCreate, cmp.Or(tt.code, lv.ErrHookScriptFailed), tt.fail)
			}
			entered, release := f.Hang(libvirttest.ProcCreate)
			h := Hypervisor{Client: newClient(t, f, func(o *Options) {
				if tt.process {
					o.ProcRoot = libvirttest.FakeProc(t, libvirttest.VMNumber(1))
				}
			})}
			ctx, giveUp := context.WithCancel(t.Context())
			go func() { <-entered; giveUp() }()
			if got, err := h.Start(ctx, libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1))); got != vmrestart.Unclear {
				t.Fatalf("the first Start() = %v, %v, want an unclear outcome", got, err)
			}
			release()
			h.control.callGoroutines.Wait()
			for id, failure := range h.unreportedFailures {
				failure.at = failure.at.Add(-tt.age)
				h.unreportedFailures[id] = failure
			}

			got, err := h.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)))
			if got != tt.want || tt.fail != "" && !strings.Contains(fmt.Sprint(err), tt.fail) {
				t.Errorf("the second Start() = %v, %v, want %v", got, err, tt.want)
			}
			if n := f.Count(libvirttest.ProcCreate); n != tt.creates {
				t.Errorf("libvirt was asked to start the VM %d times, want %d", n, tt.creates)
			}
		})
	}
}

func TestFailureIsReportedOnce(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
	f.Fail(libvirttest.ProcCreate, lv.ErrInternalError, "no")
	h := Hypervisor{Client: newClient(t, f)}
	for want := 1; want <= 3; want++ {
		got, err := h.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)))
		if n := f.Count(libvirttest.ProcCreate); got != vmrestart.Failed || n != want {
			t.Errorf("Start() = %v, %v after %d requests, want a failure after %d", got, err, n, want)
		}
	}
}
