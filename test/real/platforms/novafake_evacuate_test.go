package platforms

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
)

// The fake's evacuations follow Nova 31. Each rule names the function that it comes from.

func novaEvent(name, result, traceback string) object {
	return object{"event": name, "result": result, "traceback": traceback}
}

// addEvacuation records an evacuation as compute.API.evacuate does, and returns its action.
func (f *fakeNova) addEvacuation(s *novaServer, status string, events ...object) object {
	action := object{"action": "evacuate", "request_id": f.newID(), "events": events}
	s.actions = slices.Insert(s.actions, 0, action)
	f.records = append(f.records, &novaRecord{len(f.records) + 1, f.newID(), s.id, s.host, "evacuation", status})
	return action
}

func (f *fakeNova) evacuate(s *novaServer) (int, any) {
	if !slices.Contains([]string{"active", "stopped", "error"}, s.state) {
		return novaFault(http.StatusConflict, "Cannot 'evacuate' instance while it is in vm_state "+s.state)
	}
	if !f.forced[s.host] {
		return novaFault(http.StatusBadRequest, "Compute service of "+s.host+" is still in use.")
	}
	action := f.addEvacuation(s, "accepted")
	s.task = "rebuilding"
	s.stages = append(s.stages,
		func() { action["events"] = []object{novaEvent("rebuild_server", "", "")} },
		func() { f.conduct(s, action) })
	return http.StatusOK, nil
}

// conduct is ComputeTaskManager.rebuild_instance. It takes the oldest accepted record, and
// updates it and the server only after the errors that it expects.
func (f *fakeNova) conduct(s *novaServer, action object) {
	record := f.records[slices.IndexFunc(f.records, func(r *novaRecord) bool { return r.Server == s.id && r.Status == "accepted" })]
	targets := slices.DeleteFunc([]string{"c1", "c2", "c3"}, func(host string) bool {
		return f.forced[host] || slices.ContainsFunc(f.servers, func(o *novaServer) bool { return o.host == host && s.group != "" && o.group == s.group })
	})
	fail := func(in string) {
		action["message"], action["events"] = "Error", []object{novaEvent("rebuild_server", "Error", in)}
	}
	switch {
	case f.off["neutron"]:
		fail("nova/network/neutron.py")
	case f.off["nova-scheduler"]:
		s.stages = append(s.stages, func() { fail("nova/scheduler/rpcapi.py") })
	case len(targets) == 0:
		s.state, s.task, s.fault, record.Status = "error", "", "No valid host was found.", "error"
		fail("nova/scheduler/rpcapi.py")
	default:
		f.rebuild(s, action, record, targets[0])
	}
}

// rebuild is ComputeManager.rebuild_instance. It binds the ports before it attaches the volumes.
func (f *fakeNova) rebuild(s *novaServer, action object, record *novaRecord, target string) {
	event := novaEvent("compute_rebuild_instance", "", "")
	action["events"] = []object{event, novaEvent("rebuild_server", "Success", "")}
	s.task, record.Status = "rebuild_spawning", "pre-migrating"
	for _, port := range s.ports {
		port["binding:host_id"] = target
	}
	if s.image == "" && f.off["cinder-api"] {
		s.state, s.task, record.Status, event["result"] = "error", "", "failed", "Error"
		return
	}
	s.stages = append(s.stages,
		func() { s.state, s.task = strings.Replace(s.state, "error", "active", 1), "" }, // still on the old host
		func() {},
		func() { s.host, record.Status, event["result"] = target, "done", "Success" })
}

// advance runs a server's next stage.
func (f *fakeNova) advance(s *novaServer) {
	if len(s.stages) > 0 && !f.off["nova-conductor"] {
		s.stages[0]()
		s.stages = s.stages[1:]
	}
}

// stop stops a host or a service. The broker's queues are not durable by default.
func (f *fakeNova) stop(name string) {
	if f.off[name] = true; name == "rabbitmq" {
		for _, s := range f.servers {
			s.stages = nil
		}
	}
}

// start starts a host or a service. ComputeManager._destroy_evacuated_instances completes one record of each server.
func (f *fakeNova) start(name string) {
	f.off[name] = false
	newest := map[string]*novaRecord{}
	for _, r := range f.records {
		if r.Source == name && slices.Contains([]string{"accepted", "pre-migrating", "done"}, r.Status) {
			newest[r.Server] = r
		}
	}
	for _, r := range newest {
		r.Status = "completed"
	}
	for _, s := range f.servers { // ComputeManager._init_instance, which skips the servers of those records.
		if s.host == name && newest[s.id] == nil && s.state != "error" && strings.HasPrefix(s.task, "rebuild") {
			s.state, s.task = "error", ""
		}
	}
}

func (f *fakeNova) showAction(r *http.Request) (int, any) {
	actions := f.server(r.PathValue("id")).actions
	i := slices.IndexFunc(actions, func(a object) bool { return a["request_id"] == r.PathValue("request") })
	return http.StatusOK, object{"instanceAction": actions[i]}
}

// onPorts is Neutron. A server's one port has the server's ID.
func (f *fakeNova) onPorts(r *http.Request) (int, any) {
	if r.Method == http.MethodGet {
		return http.StatusOK, object{"ports": f.server(r.FormValue("device_id")).ports}
	}
	body := struct{ Port object }{f.server(r.PathValue("id")).ports[0]}
	_ = json.NewDecoder(r.Body).Decode(&body)
	if body.Port["binding:vif_type"] = "tap"; f.off["neutron-agent"] {
		body.Port["binding:vif_type"] = "binding_failed"
	}
	return http.StatusOK, object{"port": body.Port}
}

// showVolume is Cinder. A server's one volume has the server's ID.
func (f *fakeNova) showVolume(r *http.Request) (int, any) {
	if f.off["cinder-api"] {
		return http.StatusServiceUnavailable, nil
	}
	s := f.server(r.PathValue("id"))
	return http.StatusOK, object{"volume": object{"volume_image_metadata": s.properties, "attachments": []object{{"server_id": s.id, "device": "/dev/vda"}}}}
}
