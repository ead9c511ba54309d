// Package helper implements haven-helper, a separate process that reports a host's VMs, so that a
// crashed agent is not mistaken for a dead host. Its clients are Haven's agents and other helpers. The
// wire format comes from a CloudStack pull request that was never merged, so no CloudStack release
// calls it.
//
// Every response is one line of JSON:
//
//	GET /                           {"count":2,"virtualmachines":["a","b"]}
//	GET /check-neighbour/HOST:PORT  {"status":"Up"} or {"status":"Down"}
//	GET /agent                      the state of the agent's systemd [Unit]
//	GET /healthz                    {"status":"ok"}, without a password
//
// The list has the running and paused domains. If libvirtd does not respond, GET / returns status 503
// within 2 s, with the reason and a count of -1. The proposed CloudStack client reads the count
// without checking the status, and treats -1 as unknown. A neighbour is reported as Down only if its
// helper was queried and returned no list.
//
// At most one list query to libvirtd runs at a time, even if libvirtd hangs. Requests share the query
// in progress, or a result that is at most half a second old.
//
// [Heartbeats] writes the host's VMs to every heartbeat store too, in case the network fails.
package helper
