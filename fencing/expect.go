package fencing

import (
	"cmp"
	"context"
	"fmt"
)

type expectedKey struct{}

// ExpectDevice returns a context in which a power command may go only to the device with this GUID.
// An empty GUID allows any device.
func ExpectDevice(ctx context.Context, guid GUID) context.Context {
	return context.WithValue(ctx, expectedKey{}, guid)
}

// CheckDevice is for drivers that can identify their device. They call it with the GUID of the session
// that is about to switch power, because the address may have gone to another device since the last
// reading. Its error is an ErrNotPermitted and an ErrNotYet, so a run reads the device again.
func CheckDevice(ctx context.Context, guid GUID) error {
	if want, _ := ctx.Value(expectedKey{}).(GUID); want != "" && guid != want {
		return fmt.Errorf("%w: %w: the GUID of the device at this address is %s, not %s", ErrNotPermitted, ErrNotYet, cmp.Or(guid, "missing"), want)
	}
	return nil
}
