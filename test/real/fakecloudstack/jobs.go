package fakecloudstack

import (
	"net/url"
	"time"
)

// jobExpiry is job.expire.minutes (AsyncJobManagerImpl).
const jobExpiry = 24 * time.Hour

// The values of jobstatus.
const (
	pending = iota
	succeeded
	failed
)

type job struct {
	id, instance, fault string
	own                 bool // of the caller's account
	status              int
	created             time.Time
}

func (s *Server) newJob(instance string, own bool) *job {
	j := &job{id: s.newID(), instance: instance, own: own, created: s.now}
	if v := s.VM(instance); v != nil && v.Kind == Balancer {
		j.instance = "" // async_job_view and ApiDBUtils.findJobInstanceUuid lack this type.
	}
	s.jobs = append(s.jobs, j)
	return j
}

func (s *Server) job(id string) *job {
	return find(s.jobs, func(j *job) bool { return j.id == id && s.now.Sub(j.created) < jobExpiry })
}

func (j *job) end(fault string) {
	if j.status, j.fault = succeeded, fault; fault != "" {
		j.status = failed
	}
}

// view follows AsyncJobJoinDaoImpl.newAsyncJobResponse.
func (j *job) view() object {
	o := object{"jobid": j.id, "jobstatus": j.status}
	if j.instance != "" {
		o["jobinstanceid"] = j.instance
	}
	if j.fault != "" {
		o["jobresult"] = object{"errorcode": 530, "errortext": j.fault}
	} else if j.status == succeeded {
		o["jobresultcode"], o["jobresult"] = 0, object{} // The changed host or VM is left out.
	}
	return o
}

// submit answers with a job before the command has checked anything (ApiServer.queueCommand).
func (s *Server) submit(command string, form url.Values) object {
	j, h, v := s.newJob(form.Get("id"), true), s.Host(form.Get("id")), s.VM(form.Get("id"))
	s.after(s.delay()/2, func() {
		switch {
		case s.Failing[command] != "":
			j.end(s.Failing[command])
		case s.fails(&s.JobFailures):
			j.status = failed // without a result, as after a restart (AsyncJobManagerImpl.cleanupLeftOverJobs, ApiSerializerHelper)
		case h != nil && command == "reconnectHost":
			s.reconnectHost(h, j.end)
		case h != nil && command == "declareHostAsDegraded":
			s.declareDegraded(h, j.end)
		case h != nil && command == "cancelHostAsDegraded":
			s.cancelDegraded(h, j.end)
		case v != nil && command == "start"+v.Kind:
			s.startCommand(v, j.end)
		case v != nil && command == "stop"+v.Kind:
			s.stop(v, form.Get("forced") == "true", j.end)
		default:
			j.end("the ID is of another kind")
		}
	})
	return object{"jobid": j.id}
}
