package platforms

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// The API key has the characters whose encoding differs between languages.
const csAPIKey, csSecretKey = "Key *with+odd/ch&rs=é", "S3cret-key"

type csHost struct {
	id, name, address, state, resourceState string
	off, hostHA                             bool
}

type csVM struct {
	id, name, kind, state string // the kind is as in command names: VirtualMachine, Router, SystemVm
	host, lastHost        *csHost
	project, ha           bool
	starts                int
}

// csJob runs after some more requests have been answered.
type csJob struct {
	id, instance, fault string
	status, delay       int
	run                 func() string
}

type csError struct {
	status int
	text   string
}

// fakeCloudStack is a management server, made from the API's documentation and source. It
// rejects unknown parameters, which CloudStack ignores, and fails the test on an unsafe call.
type fakeCloudStack struct {
	t       *testing.T
	mu      sync.Mutex
	ids     int
	hosts   []*csHost
	vms     []*csVM
	jobs    []*csJob
	denied  string // a command that the role lacks
	haOff   bool   // vm.ha.enabled=false
	full    bool   // no host has room
	maxPage int
}

func newFakeCloudStack(t *testing.T) *fakeCloudStack {
	f := &fakeCloudStack{t: t, maxPage: fakePage}
	for i, name := range []string{"c1", "c2", "c3"} {
		f.hosts = append(f.hosts, &csHost{id: f.newID(), name: name, address: fmt.Sprintf("192.0.2.%d", i+1), state: "Up", resourceState: "Enabled"})
	}
	return f
}

func (f *fakeCloudStack) newID() string {
	f.ids++
	return fakeID(f.ids)
}

func (f *fakeCloudStack) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func find[T any](all []*T, is func(*T) bool) *T {
	if i := slices.IndexFunc(all, is); i >= 0 {
		return all[i]
	}
	return nil
}

func (f *fakeCloudStack) host(key string) *csHost {
	return find(f.hosts, func(h *csHost) bool { return h.id == key || h.name == key })
}

func (f *fakeCloudStack) vm(id string) *csVM {
	return find(f.vms, func(v *csVM) bool { return v.id == id })
}

// signed checks a request as the server does: it encodes the decoded values again, as Java does.
func signed(form url.Values) bool {
	var pairs []string
	expires := false
	for _, name := range slices.Sorted(maps.Keys(form)) {
		if name == "signature" {
			continue
		}
		expires = expires || strings.EqualFold(name, "signatureversion") && form.Get(name) == "3"
		var value strings.Builder
		for _, b := range []byte(form.Get(name)) {
			if b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' || strings.IndexByte(".-*_", b) >= 0 {
				value.WriteByte(b)
			} else {
				fmt.Fprintf(&value, "%%%02X", b)
			}
		}
		pairs = append(pairs, name+"="+value.String())
	}
	mac := hmac.New(sha1.New, []byte(csSecretKey))
	mac.Write([]byte(strings.ToLower(strings.Join(pairs, "&"))))
	until, err := time.Parse("2006-01-02T15:04:05-0700", form.Get("expires"))
	return expires && err == nil && until.After(time.Now()) && strings.TrimSuffix(form.Get("apiKey"), "~") == csAPIKey &&
		form.Get("signature") == base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// csParameters returns each command's own parameters.
func csParameters() map[string]string {
	const pages = " page pagesize"
	return map[string]string{
		"listApis": "", "listHosts": "type name" + pages, "listAsyncJobs": pages, "queryAsyncJobResult": "jobid",
		"reconnectHost": "id", "declareHostAsDegraded": "id", "cancelHostAsDegraded": "id",
		"listVirtualMachines": "id hostid listall projectid" + pages, "stopVirtualMachine": "id forced", "startVirtualMachine": "id",
		"listRouters": "id hostid listall projectid" + pages, "stopRouter": "id forced", "startRouter": "id",
		"listSystemVms": "id hostid" + pages, "stopSystemVm": "id forced", "startSystemVm": "id",
	}
}

func (f *fakeCloudStack) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.URL.Path != "/client/api" || r.ParseForm() != nil {
		fmt.Fprint(w, "<html>the web interface</html>")
		return
	}
	command := r.Form.Get("command")
	status := http.StatusOK
	body, err := f.answer(command, r.Method, r.Form)
	if err != nil {
		status, body = err.status, object{"errorcode": err.status, "errortext": err.text}
	}
	writeJSON(w, status, object{strings.ToLower(command) + "response": body})
	for _, j := range f.jobs {
		if j.delay--; j.delay == 0 {
			if j.status, j.fault = 1, j.run(); j.fault != "" {
				j.status = 2
			}
		}
	}
}

func (f *fakeCloudStack) answer(command, method string, form url.Values) (object, *csError) {
	own, exists := csParameters()[command]
	if !signed(form) {
		return nil, &csError{401, "unable to verify user credentials and/or request signature"}
	}
	if !exists || command == f.denied {
		return nil, &csError{432, "The API [" + command + "] does not exist or is not available for the account"}
	}
	for name := range form {
		if !slices.Contains(strings.Fields("command apikey response signature signatureversion expires "+own), strings.ToLower(name)) {
			return nil, &csError{431, "Unknown parameter " + name}
		}
	}
	id := cmp.Or(form.Get("id"), form.Get("jobid"))
	job := find(f.jobs, func(j *csJob) bool { return j.id == id })
	switch {
	case id != "" && f.host(id) == nil && f.vm(id) == nil && job == nil:
		return nil, &csError{431, "Invalid parameter id value=" + id + " due to incorrect long value format, or entity does not exist"}
	case command == "queryAsyncJobResult":
		return object{"jobid": id, "jobstatus": job.status, "jobresult": object{"errortext": job.fault}}, nil
	case strings.HasPrefix(command, "list"):
		return f.list(command, form)
	case method != http.MethodPost:
		return nil, &csError{405, "this command needs POST"}
	}
	job = &csJob{id: f.newID(), instance: id, delay: 8}
	if h := f.host(id); h != nil {
		job.run = func() string { return f.onHost(command, h) }
	} else if v := f.vm(id); command == "start"+v.kind {
		job.run = func() string { return f.start(v) }
	} else if command == "stop"+v.kind {
		job.run = func() string { return f.stop(v, form.Get("forced") == "true") }
	} else {
		return nil, &csError{431, "wrong kind of VM"}
	}
	f.jobs = append(f.jobs, job)
	return object{"jobid": job.id}, nil
}

func (f *fakeCloudStack) list(command string, form url.Values) (object, *csError) {
	var items []object
	key := strings.ToLower(strings.TrimSuffix(strings.TrimPrefix(command, "list"), "s"))
	switch command {
	case "listApis":
		for name := range csParameters() {
			if name != f.denied {
				items = append(items, object{"name": name})
			}
		}
		return object{"count": len(items), key: items}, nil
	case "listHosts":
		for _, h := range f.hosts {
			if !strings.Contains(h.name, form.Get("name")) {
				continue
			}
			items = append(items, object{
				"id": h.id, "name": h.name, "ipaddress": h.address, "state": h.state, "resourcestate": h.resourceState, "hostha": object{"haenable": h.hostHA},
			})
		}
	case "listAsyncJobs":
		key = "asyncjobs"
		for _, j := range f.jobs {
			items = append(items, object{"jobid": j.id, "jobinstanceid": j.instance})
		}
	default:
		items = f.listVMs(command, form)
	}
	page, _ := strconv.Atoi(cmp.Or(form.Get("page"), "1"))
	size, _ := strconv.Atoi(cmp.Or(form.Get("pagesize"), strconv.Itoa(f.maxPage)))
	switch {
	case form.Has("page") != form.Has("pagesize") || page < 1:
		return nil, &csError{431, `"page" and "pagesize" are required together`}
	case size > f.maxPage:
		return nil, &csError{431, fmt.Sprintf("Page size can't exceed max allowed page size value: %d", f.maxPage)}
	case (page-1)*size >= len(items):
		return object{}, nil
	}
	return object{"count": len(items), key: items[(page-1)*size : min(page*size, len(items))]}, nil
}

func (f *fakeCloudStack) listVMs(command string, form url.Values) (items []object) {
	for _, v := range f.vms {
		visible := v.kind == "SystemVm" || form.Get("listall") == "true" && v.project == (form.Get("projectid") == "-1")
		host := cmp.Or(v.host, v.lastHost).id
		if command != "list"+v.kind+"s" || !visible || cmp.Or(form.Get("id"), v.id) != v.id || cmp.Or(form.Get("hostid"), host) != host {
			continue
		}
		item := object{"id": v.id, "name": v.name, "state": v.state}
		if v.kind == "VirtualMachine" {
			item["instancename"], item["haenable"] = "i-2-"+v.id[32:]+"-VM", v.ha
			item["tags"] = []object{{"key": "haven:priority", "value": "low"}}
		}
		if v.host != nil {
			item["hostid"], item["hostname"] = v.host.id, v.host.name
		}
		items = append(items, item)
	}
	return items
}

func (f *fakeCloudStack) onHost(command string, h *csHost) string {
	switch {
	case command == "reconnectHost" && h.state == "Up":
		h.state = "Disconnected"
	case command == "cancelHostAsDegraded" && h.resourceState == "Degraded":
		h.resourceState = "Enabled"
	case command == "declareHostAsDegraded" && (h.state == "Disconnected" || h.state == "Alert") && h.resourceState != "Degraded":
		h.resourceState = "Degraded"
		for _, v := range f.vms {
			if v.host == h && !f.haOff {
				if f.stop(v, true); v.ha {
					f.start(v)
				}
			}
		}
	default:
		f.t.Errorf("%s for a host that is %s and %s", command, h.state, h.resourceState)
		return "wrong state"
	}
	return ""
}

func (f *fakeCloudStack) stop(v *csVM, forced bool) string {
	if v.host == nil || !v.host.off || v.host.state == "Up" || !forced {
		f.t.Errorf("%s was stopped (forced: %t) on %+v", v.name, forced, v.host)
	}
	v.state, v.host, v.lastHost = "Stopped", nil, cmp.Or(v.host, v.lastHost)
	return ""
}

func (f *fakeCloudStack) start(v *csVM) string {
	target := find(f.hosts, func(h *csHost) bool { return h.state == "Up" && h.resourceState == "Enabled" })
	switch {
	case v.state != "Stopped":
		f.t.Errorf("%s was started in state %s", v.name, v.state)
		return "wrong state"
	case f.full || target == nil:
		return "Unable to create a deployment for VM"
	}
	v.state, v.host = "Running", target
	v.starts++
	return ""
}

func (f *fakeCloudStack) add(v csVM, host string) string {
	f.locked(func() {
		v.id, v.kind, v.state, v.host = f.newID(), cmp.Or(v.kind, "VirtualMachine"), cmp.Or(v.state, "Running"), f.host(host)
		if v.host.resourceState == "Degraded" {
			v.state = "Error"
		}
		f.vms = append(f.vms, &v)
	})
	return v.id
}

func (f *fakeCloudStack) boot(name, host string) string {
	return f.add(csVM{name: name, project: name == "db"}, host)
}

func (f *fakeCloudStack) remove(id string) {
	f.locked(func() { f.vms = slices.DeleteFunc(f.vms, func(v *csVM) bool { return v.id == id }) })
}

func (f *fakeCloudStack) crash(id string) {
	f.locked(func() {
		v := f.vm(id)
		v.state, v.host, v.lastHost = "Stopped", nil, v.host
	})
}

func (f *fakeCloudStack) powerOff(host string) { f.locked(func() { f.host(host).off = true }) }

func (f *fakeCloudStack) powerOn(host string) {
	f.locked(func() { f.host(host).off, f.host(host).state = false, "Up" })
}

// runsOn lets time pass too: jobs advance only with requests.
func (f *fakeCloudStack) runsOn(id string) (host string) {
	f.locked(func() {
		for _, j := range f.jobs {
			if j.delay > 0 {
				j.delay, j.status, j.fault = 0, 1, j.run()
			}
		}
		if v := f.vm(id); v.state == "Running" {
			host = v.host.name
		}
	})
	return host
}

func (f *fakeCloudStack) recoveries(id string) (n int) {
	f.locked(func() { n = f.vm(id).starts })
	return n
}
