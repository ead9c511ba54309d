package bugreport

import (
	"context"
	"errors"
	"net/url"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// maxTimeLines is how many of the latest incidents are reported in full.
const maxTimeLines = 10

// addCluster adds the views of the whole cluster, and the doctor's findings on all hosts.
func (co *Collector) addCluster(ctx context.Context, b *bundle, c *api.Call, master haven.HostID) {
	var findings any
	var failure error
	var examination sync.WaitGroup
	examination.Go(func() { findings, failure = co.d.Doctor.ServeDoctor(ctx, c) })

	from := &viewSource{d: co.d, to: b, master: master}
	addView(ctx, from, "status", co.d.Views.Status)
	addView(ctx, from, "hosts", co.d.Views.Hosts)
	addView(ctx, from, "vms", co.d.Views.VMs)
	addView(ctx, from, "audit", co.d.Audit.Entries)
	incidents := addView(ctx, from, "incidents", co.d.Views.Incidents)
	for _, listed := range incidents[:min(len(incidents), maxTimeLines)] {
		addView(ctx, from, "incidents/"+url.PathEscape(string(listed.ID)), func() client.Incident {
			if full, err := co.d.Views.Incident(listed.ID); err == nil {
				return full
			}
			return listed
		})
	}

	examination.Wait()
	b.noteOmission("doctor.json", failure)
	if failure == nil {
		b.addJSON("doctor.json", findings)
	}
}

// viewSource says where addView gets its documents: from the master or, after the master has once failed
// to answer, from this agent's copy of the ledger.
type viewSource struct {
	d      *Deps
	to     *bundle
	master haven.HostID
}

// addView adds and returns the document /v1/NAME.
func addView[T any](ctx context.Context, from *viewSource, name string, local func() T) (view T) {
	if from.master != "" && from.master != from.d.Host {
		ctx, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
		defer cancel()
		if from.d.Client.Get(ctx, from.master, "/v1/"+name, &view) == nil {
			from.to.addJSON(name+".json", view)
			return view
		}
		from.master = ""
	}
	if from.d.Ledger.Generation() == 0 {
		from.to.noteOmission(name+".json", errors.New("no master answered, and this agent has not loaded the ledger"))
		return view
	}
	view = local()
	from.to.addJSON(name+".json", view)
	return view
}
