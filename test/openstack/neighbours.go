package openstack

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/guestos"
)

const (
	neighbours = "http://127.0.0.1:9292"
	imageID    = "00000000-0000-4000-8000-000000000001"
)

// serveNeighbours stands in for Glance and Neutron, which Nova calls even for a server without
// a network. There are no ports, and the one image is the lab's guest that keeps a journal.
func (c *Cloud) serveNeighbours() {
	disk := make([]byte, guestos.DiskSize)
	copy(disk, guestos.Slow)
	image := map[string]any{
		"id": imageID, "name": "journal", "status": "active", "visibility": "public", "size": len(disk),
		"disk_format": "raw", "container_format": "bare", "min_disk": 0, "min_ram": 0, "tags": []string{},
	}
	properties := map[string]struct{}{}
	for key := range image {
		properties[key] = struct{}{}
	}
	mux := http.NewServeMux()
	send := func(w http.ResponseWriter, kind string, body []byte) {
		w.Header().Set("Content-Type", kind)
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		_, _ = w.Write(body)
	}
	serve := func(path string, value any) {
		body, err := json.Marshal(value)
		must(c.t, err)
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { send(w, "application/json", body) })
	}
	for path, version := range map[string]string{"/image": "/v2/", "/network": "/v2.0/"} {
		link := map[string]string{"rel": "self", "href": neighbours + path + version}
		versions := map[string]any{"versions": []any{map[string]any{"id": "v2.0", "status": "CURRENT", "links": []any{link}}}}
		serve(path, versions)
		serve(path+"/{$}", versions)
	}
	serve("/image/v2/schemas/image", map[string]any{"name": "image", "properties": properties, "additionalProperties": map[string]string{"type": "string"}})
	serve("/image/v2/images/{id}", image)
	mux.HandleFunc("GET /image/v2/images/{id}/file", func(w http.ResponseWriter, _ *http.Request) { send(w, "application/octet-stream", disk) })
	mux.HandleFunc("GET /network/v2.0/{things}", func(w http.ResponseWriter, r *http.Request) {
		things := strings.ReplaceAll(strings.TrimSuffix(r.PathValue("things"), ".json"), "-", "_")
		send(w, "application/json", []byte("{"+strconv.Quote(things)+": []}"))
	})
	c.serve(c.netns(), strings.TrimPrefix(neighbours, "http://"), mux)
}

// serve answers HTTP in a network namespace until the test ends.
func (c *Cloud) serve(ns lab.Netns, address string, handler http.Handler) {
	listener, err := ns.Listen("tcp", address)
	must(c.t, err)
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go server.Serve(listener) //nolint:errcheck // it ends with Close
	c.t.Cleanup(func() { _ = server.Close() })
}
