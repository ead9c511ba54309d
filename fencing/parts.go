package fencing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// PartsStep is the time after which a call of ReadParts begins no further request.
	PartsStep = time.Second
	// PartsResume is how long an unfinished reading can be resumed. After a longer pause it starts again.
	PartsResume = time.Minute
	// MaxParts bounds the parts of one reading.
	MaxParts = 512

	maxPartName   = 58 // bytes, which leaves 6 of 64 for the number of a duplicate
	maxPartDetail = 160
)

var (
	// ErrUnfinished is returned by ReadParts after a step that was not the last.
	ErrUnfinished = errors.New("the reading of the sensors is unfinished")
	// ErrHostOff is returned by ReadParts while the host is not on, because its parts then look absent or failed.
	ErrHostOff = fmt.Errorf("%w: the host is not on", ErrRejected)
	// ErrNoSensors is returned by ReadParts if the device reports no part.
	ErrNoSensors = fmt.Errorf("%w: it has no sensors", ErrUnsupported)
)

// PartReader is a driver that can read the state of its host's parts. No result is evidence about power.
type PartReader interface {
	// ReadParts continues the present reading for about PartsStep, and returns the parts once it is complete.
	// Until then it returns ErrUnfinished. A call that fails or is cancelled loses only its last request.
	ReadParts(ctx context.Context) ([]haven.Part, error)
}

// ReadParts calls [PartReader.ReadParts], or returns ErrNoSensors if d is not a PartReader.
func ReadParts(ctx context.Context, d Driver) ([]haven.Part, error) {
	reader, ok := d.(PartReader)
	if !ok {
		return nil, ErrNoSensors
	}
	return reader.ReadParts(ctx)
}

// CleanParts bounds parts whose text comes from firmware, and makes it printable. Parts with the same kind and
// name are numbered in their order. If no part of a kind is present, its absent ones become unknown: a running
// host has not lost them all, but a BMC that is starting says so.
func CleanParts(parts []haven.Part) []haven.Part {
	clean := make([]haven.Part, 0, min(len(parts), MaxParts))
	taken := map[haven.Part]bool{}
	present := map[haven.PartKind]bool{}
	for _, p := range parts {
		if p.State != haven.PartAbsent && p.State != haven.PartUnknown {
			present[p.Kind] = true
		}
	}
	for _, p := range parts[:cap(clean)] {
		if p.State == haven.PartAbsent && !present[p.Kind] {
			p.State = haven.PartUnknown
		}
		name := cmp.Or(printable(p.Name, maxPartName), "unnamed")
		p.Name, p.Detail = name, printable(p.Detail, maxPartDetail)
		for n := 2; taken[haven.Part{Kind: p.Kind, Name: p.Name}]; n++ {
			p.Name = fmt.Sprintf("%s (%d)", name, n)
		}
		taken[haven.Part{Kind: p.Kind, Name: p.Name}] = true
		clean = append(clean, p)
	}
	return clean
}

// printable returns at most limit bytes of the printable words of s.
func printable(s string, limit int) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(s, " "), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return strings.TrimSpace(plain.Clip(strings.Join(words, " "), limit))
}
