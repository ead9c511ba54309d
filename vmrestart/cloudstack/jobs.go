package cloudstack

import (
	"cmp"
	"context"

	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// The values of jobstatus.
const (
	jobPending = 0
	jobDone    = 1
	jobFailed  = 2
)

// job is an asynchronous command.
type job struct {
	JobID, JobInstanceID string
	JobStatus            *int // some releases leave it out of lists
	JobResult            struct{ ErrorText string }
}

func (j job) is(status int) bool { return j.JobStatus != nil && *j.JobStatus == status }

// jobs lists the jobs of Haven's account, oldest first. This finds a job whose ID was lost.
func (c *Client) jobs(ctx context.Context) ([]job, error) {
	return list[job](ctx, c, "listAsyncJobs", "asyncjobs", nil)
}

// lastJob returns the newest job for a VM or host, or else the job with the known ID. A job
// that has expired counts as done; without any job, the result is zero.
func (c *Client) lastJob(ctx context.Context, all []job, instance, known string) (job, error) {
	last := job{JobID: known}
	for _, j := range all {
		if j.JobInstanceID == instance {
			last = j
		}
	}
	if last.JobID == "" || last.is(jobPending) || last.is(jobDone) {
		return last, nil
	}
	result := job{JobID: last.JobID}
	err := c.call(ctx, "queryAsyncJobResult", params{"jobid": last.JobID}, &result)
	if missing(err) {
		return job{JobID: last.JobID, JobStatus: new(jobDone)}, nil
	}
	result.JobResult.ErrorText = rest.Text(cmp.Or(result.JobResult.ErrorText, "the job failed"), c.apiKey, c.secretKey)
	return result, err
}
