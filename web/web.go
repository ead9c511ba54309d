// Package web serves the dashboard from files that are embedded in the binary. The dashboard calls
// only the API of the agent that served it.
package web

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"sync"
	"time"
)

//go:embed static
var embedded embed.FS

// policy is the Content-Security-Policy. It allows only same-origin resources, so that markup injected
// through data such as a VM's name cannot load or run anything.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// file is one static file with its content type and ETag.
type file struct {
	name, kind, tag string
	body            []byte
}

// Handler serves the dashboard at / and its files at /web/NAME. Other paths return 404, and there are
// no directory listings.
func Handler() http.Handler {
	files := sync.OnceValue(func() map[string]file { // Load lazily: most agents never serve the dashboard.
		all := map[string]file{}
		for _, f := range load() {
			all["/web/"+f.name] = f
		}
		all["/"] = all["/web/index.html"]
		return all
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		f, ok := files()[r.URL.Path]
		switch {
		case !ok:
			http.NotFound(w, r)
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			h.Set("Allow", "GET, HEAD")
			http.Error(w, "the page can only be read", http.StatusMethodNotAllowed)
		default:
			h.Set("Content-Type", f.kind)
			h.Set("Cache-Control", "no-cache") // Ask each time; an unchanged file is not sent again.
			h.Set("ETag", f.tag)
			http.ServeContent(w, r, f.name, time.Time{}, bytes.NewReader(f.body))
		}
	})
}

// load reads the embedded files. It ignores errors, which can only come from a broken build and are
// caught by a test.
func load() []file {
	entries, err := fs.ReadDir(embedded, "static")
	if err != nil {
		return nil
	}
	var all []file
	for _, e := range entries {
		body, err := fs.ReadFile(embedded, path.Join("static", e.Name()))
		if err != nil {
			continue
		}
		sum := sha256.Sum256(body)
		all = append(all, file{
			name: e.Name(), kind: contentType(e.Name()), tag: `"` + hex.EncodeToString(sum[:16]) + `"`, body: body,
		})
	}
	return all
}

// contentType returns a file's media type. It avoids the system's MIME table, which may be wrong.
func contentType(name string) string {
	switch path.Ext(name) {
	case ".html":
		return "text/html; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	}
	return "application/octet-stream"
}
