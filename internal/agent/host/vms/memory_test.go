package vms

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
)

func TestMemoryIsSentOnlyIfAccepted(t *testing.T) {
	for answer, want := range map[string]error{"": transfer.ErrRefused, "no room": transfer.ErrRefused, memoryAccepted: nil} {
		ours, theirs := net.Pipe()
		go func() {
			_, _ = readLine(theirs)
			_ = answerHello(theirs, answer)
		}()
		if err := sendHello(ours, hello{VM: "a", N: 1, Socket: "s"}); !errors.Is(err, want) {
			t.Errorf("after %q: %v, want %v", answer, err, want)
		}
	}
}

func TestSendMemoryReportsWhetherBothQEMUsWereJoined(t *testing.T) {
	for _, tt := range []struct {
		stream, answer string
		want           bool
	}{{"QEVM", "", true}, {"QEVM", "permission denied", false}, {"", "", false}} {
		qemu, local := net.Pipe()
		far, target := net.Pipe()
		go func() {
			_, _ = io.WriteString(qemu, tt.stream)
			_ = qemu.Close()
		}()
		go func() {
			_, _ = io.CopyN(io.Discard, target, 1)
			_ = answerHello(target, tt.answer)
			_, _ = io.Copy(io.Discard, target)
		}()
		if got := SendMemory(t.Context(), local, far); got != tt.want {
			t.Errorf("%+v: got %t", tt, got)
		}
	}
}
