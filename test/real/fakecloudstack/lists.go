package fakecloudstack

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// The size of every VM.
const (
	vmBytes = 1 << 30
	vmMHz   = 1000
)

func (s *Server) list(command string, form url.Values) (int, object) {
	var items []object
	key := strings.ToLower(strings.TrimSuffix(strings.TrimPrefix(command, "list"), "s"))
	switch command {
	case "listApis":
		for name := range commands() {
			if !slices.Contains(s.Denied, name) {
				items = append(items, object{"name": name})
			}
		}
		return http.StatusOK, object{"count": len(items), key: items}
	case "listConfigurations": // ManagementServerImpl.searchForConfigurations
		for _, name := range slices.Sorted(maps.Keys(s.Settings)) {
			if strings.Contains(name, form.Get("name")) {
				items = append(items, object{"name": name, "value": s.Settings[name]})
			}
		}
	case "listHosts":
		items = s.listHosts(form.Get("name"))
	case "listAsyncJobs": // AsyncJobManagerImpl.completeAsyncJob marks a job as removed, and QueryManagerImpl skips those.
		key = "asyncjobs"
		for _, j := range s.jobs {
			if j.own && j.status == pending {
				items = append(items, j.view())
			}
		}
	default:
		items = s.listVMs(command, form)
	}
	page, _ := strconv.Atoi(cmp.Or(form.Get("page"), "1"))
	size, _ := strconv.Atoi(cmp.Or(form.Get("pagesize"), strconv.Itoa(s.PageSize)))
	switch { // BaseListCmd
	case form.Has("page") != form.Has("pagesize") || page < 1:
		return refusal(431, `"page" and "pagesize" are required together`)
	case size > s.PageSize:
		return refusal(431, fmt.Sprintf("Page size can't exceed max allowed page size value: %d", s.PageSize))
	case (page-1)*size >= len(items):
		return http.StatusOK, object{}
	}
	return http.StatusOK, object{"count": len(items), key: items[(page-1)*size : min(page*size, len(items))]}
}

// listHosts follows QueryManagerImpl.searchForServerIdsAndCount and HostJoinDaoImpl.
func (s *Server) listHosts(name string) (items []object) {
	for _, h := range s.hosts {
		if used := len(s.vmsOn(h)); name == "" || strings.EqualFold(h.Name, name) {
			items = append(items, object{
				"id": h.ID, "name": h.Name, "zoneid": "00000000-0000-4000-9000-000000000002",
				"ipaddress": h.Address, "state": h.Status, "resourcestate": h.ResourceState,
				"hostha": object{"haenable": h.HostHA}, "hahost": h.HATag, "clusterid": "00000000-0000-4000-9000-000000000001", "clustername": "kvm",
				"memorytotal": h.Slots * vmBytes, "memoryallocated": used * vmBytes,
				"cpuwithoverprovisioning": strconv.Itoa(h.Slots * vmMHz), "cpuallocatedvalue": used * vmMHz,
			})
		}
	}
	return items
}

// listVMs follows QueryManagerImpl, which lists routers and load balancers apart by their role, and
// ManagementServerImpl.searchForSystemVm. Only UserVmJoinDaoImpl shows whether a VM has HA.
func (s *Server) listVMs(command string, form url.Values) (items []object) {
	for _, v := range s.vms {
		visible := v.Kind == System || form.Get("listall") == "true" && v.Project == (form.Get("projectid") == "-1")
		wanted := strings.Contains(cmp.Or(form.Get("id"), form.Get("ids"), v.ID), v.ID) && (!form.Has("hostid") || v.Host != nil && v.Host.ID == form.Get("hostid"))
		if command != "list"+v.Kind+"s" || v.Expunged || !visible || !wanted {
			continue
		}
		item := object{"id": v.ID, "name": v.Name, "state": v.State}
		if v.Kind == User {
			item["instancename"], item["haenable"] = "i-2-"+v.ID[32:]+"-VM", v.HA
		}
		if v.Priority != "" {
			item["tags"] = []object{{"key": "haven:priority", "value": v.Priority}}
		}
		if v.Host != nil {
			item["hostid"], item["hostname"] = v.Host.ID, v.Host.Name
		}
		// ApiServer.buildAsyncListResponse adds an unfinished job of any account.
		if j := find(s.jobs, func(j *job) bool { return j.instance == v.ID && j.status == pending }); j != nil {
			item["jobid"], item["jobstatus"] = j.id, pending
		}
		items = append(items, item)
	}
	return items
}
