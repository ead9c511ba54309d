package platform

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery/takeover"
	"github.com/haven-ha/haven/vmrestart"
)

// guestFinder is implemented for cloud managers whose list of a host's guests may omit some that ran there.
// FindGuests also looks up the VMs that the host itself reported.
type guestFinder interface {
	FindGuests(ctx context.Context, host string, reported []haven.VMID) (guests, departed []vmrestart.Guest, err error)
}

// jobReader is implemented for cloud managers that run a call about a host as a background job, which can fail
// after the call was accepted.
type jobReader interface {
	JobFailure(ctx context.Context, job string) (string, error)
}

func (p *Manager) read(ctx context.Context, q takeover.Read) takeover.Result {
	result := takeover.Result{Key: q.Key}
	result.Err = p.call(ctx, func(ctx context.Context, client vmrestart.Platform) error {
		result = Read(ctx, client, q)
		return result.Err
	})
	return result
}

// Read queries the cloud manager for what q asks: the progress of one guest's recovery, or a host's state and guests.
func Read(ctx context.Context, client vmrestart.Platform, q takeover.Read) takeover.Result {
	result := takeover.Result{Key: q.Key}
	if q.OfGuest != nil {
		result.Progress, result.Err = client.Progress(ctx, *q.OfGuest, q.Name, q.Job)
		return result
	}
	var listing sync.WaitGroup
	var hostErr, listErr, jobErr error
	if finder, ok := client.(guestFinder); ok && q.OfGuests {
		listing.Go(func() { result.Guests, result.Departed, listErr = finder.FindGuests(ctx, q.Name, q.Reported) })
	} else if q.OfGuests {
		listing.Go(func() { result.Guests, listErr = client.Guests(ctx, q.Name) })
	}
	if q.OfHost {
		result.State, hostErr = client.Host(ctx, q.Name)
	}
	if jobs, ok := client.(jobReader); ok && q.Job != "" && hostErr == nil {
		result.JobFailure, jobErr = jobs.JobFailure(ctx, q.Job)
	}
	listing.Wait()
	if errors.Is(hostErr, vmrestart.ErrUnknownHost) {
		hostErr = fmt.Errorf("%w; set hosts.%s.platform_name", hostErr, q.Host)
	}
	result.Err = cmp.Or(hostErr, listErr, jobErr)
	return result
}
