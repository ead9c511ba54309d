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
	listed               bool // it was found without its ID
}

func (j job) is(status int) bool { return j.JobStatus != nil && *j.JobStatus == status }

// jobs lists the unfinished jobs of Haven's account, oldest first. A finished job can only be
// read by its ID.
func (c *Client) jobs(ctx context.Context) ([]job, error) {
	return list[job](ctx, c, "listAsyncJobs", "asyncjobs", nil)
}

// lastJob returns the newest listed job for a VM or host, or else the job with the known ID.
// A job that has expired counts as done; without any job, the result is zero.
func (c *Client) lastJob(ctx context.Context, all []job, instance, known string) (job, error) {
	last := job{JobID: known}
	for _, j := range all {
		if j.JobInstanceID == instance {
			last = j
			last.listed = true
		}
	}
	if last.JobID == "" || last.is(jobPending) || last.is(jobDone) {
		return last, nil
	}
	result := job{JobID: last.JobID, listed: last.listed}
	err := c.call(ctx, "queryAsyncJobResult", params{"jobid": last.JobID}, &result)
	if isNotFound(err) {
		return job{JobID: last.JobID, JobStatus: new(jobDone)}, nil
	}
	if result.is(jobFailed) {
		result.JobResult.ErrorText = rest.Text(cmp.Or(result.JobResult.ErrorText, "no reason was given, as after a restart of the management server"), c.apiKey, c.secretKey)
	}
	return result, err
}

// JobFailure returns the error message of a job that Send returned, or "" if it has not failed.
func (c *Client) JobFailure(ctx context.Context, id string) (string, error) {
	j, err := c.lastJob(ctx, nil, "", id)
	if err != nil || !j.is(jobFailed) {
		return "", err
	}
	return j.JobResult.ErrorText, nil
}
