package openstack

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/guestos"
)

const (
	glance  = "http://127.0.0.1:9292"
	imageID = "00000000-0000-4000-8000-000000000001"
	// TPMImage is the same image with a property that asks for a vTPM.
	TPMImage = "00000000-0000-4000-8000-000000000002"
)

// serveGlance stands in for Glance. Its image is the lab's guest that keeps a journal.
func (c *Cloud) serveGlance() {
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
		must.NoError(c.t, err)
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { send(w, "application/json", body) })
	}
	link := map[string]string{"rel": "self", "href": glance + "/v2/"}
	serve("/{$}", map[string]any{"versions": []any{map[string]any{"id": "v2.0", "status": "CURRENT", "links": []any{link}}}})
	serve("/v2/schemas/image", map[string]any{"name": "image", "properties": properties, "additionalProperties": map[string]string{"type": "string"}})
	serve("/v2/images/"+imageID, image)
	image["id"], image["hw_tpm_version"] = TPMImage, "2.0"
	serve("/v2/images/"+TPMImage, image)
	mux.HandleFunc("GET /v2/images/{id}/file", func(w http.ResponseWriter, _ *http.Request) { send(w, "application/octet-stream", disk) })
	c.serve(c.netns(), strings.TrimPrefix(glance, "http://"), mux)
}

// serve answers HTTP in a network namespace until the test ends.
func (c *Cloud) serve(ns lab.Netns, address string, handler http.Handler) {
	listener, err := ns.Listen("tcp", address)
	must.NoError(c.t, err)
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go server.Serve(listener) //nolint:errcheck // it ends with Close
	c.t.Cleanup(func() { _ = server.Close() })
}
