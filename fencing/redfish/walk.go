package redfish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/fencing"
)

const (
	// resourcesMax bounds the resources of one reading, and so its requests. The rest is left out.
	resourcesMax = 1024
	// readingBytesMax bounds their total size in the same way.
	readingBytesMax = 16 << 20
	// pagesMax bounds the pages of one collection.
	pagesMax = 16
)

var pageQuery = regexp.MustCompile(`^[\w$=&%.-]{1,100}$`)

// cached is what a reading of the sensors needs of one resource.
type cached struct {
	resource
	// known is set if resource is from a successful request. If err is set too, that was an earlier one.
	known   bool
	err     error
	reading int // the number of the reading that fetched it last
	fetched time.Time
	size    int // of the answer, in bytes
}

// mayExist reports whether the resource failed for now. Its parts must then not be sought elsewhere, under other names.
func (c cached) mayExist() bool {
	return c.err != nil && (c.known || errors.Is(c.err, fencing.ErrBusy))
}

// walk is one step's pass over the resources.
type walk struct {
	reader  *partReader
	session *session
	visited map[string]bool
	until   time.Time // no request but the first begins later
	sent    bool
	bytes   int // of the visited resources
	// err has stopped the walk. All resources are empty from then on.
	err error
}

// get returns a resource that this reading has fetched, or an earlier one at most maxAge before this one began.
// Otherwise it fetches it. A link that is missing or invalid gives an empty resource.
func (w *walk) get(ctx context.Context, ref string, maxAge time.Duration) cached {
	path, ok := pagePath(ref)
	first, full := !w.visited[path], len(w.visited) >= resourcesMax || w.bytes >= readingBytesMax
	if !ok || w.err != nil || (first && full) {
		return cached{}
	}
	w.visited[path] = true
	c := w.cachedOrFetched(ctx, path, maxAge)
	if first {
		w.bytes += c.size
	}
	return c
}

func (w *walk) cachedOrFetched(ctx context.Context, path string, maxAge time.Duration) cached {
	r := w.reader
	old := r.cache[path]
	if old != nil {
		if old.err != nil {
			maxAge = min(maxAge, failureMaxAge)
		}
		if old.reading == r.reading || (maxAge > 0 && r.begun.Sub(old.fetched) < maxAge) {
			return *old
		}
	}
	c := w.fetch(ctx, path)
	if w.err != nil {
		return cached{}
	}
	if c.err != nil && old != nil {
		c.resource, c.known = old.resource, old.known
		c.size = old.size
	}
	r.cache[path] = &c
	return c
}

// fetch requests a resource. An error of the resource is part of the result; one of the connection or the
// session stops the walk.
func (w *walk) fetch(ctx context.Context, path string) cached {
	if w.err == nil && w.sent && !time.Now().Before(w.until) {
		w.err = fencing.ErrUnfinished
	}
	if w.err != nil {
		return cached{}
	}
	w.sent = true
	res, err := w.session.request(ctx, request{method: http.MethodGet, path: path})
	c := cached{err: err, reading: w.reader.reading, fetched: time.Now()}
	switch {
	case err == nil:
		// A property of the wrong type counts as missing.
		err = json.Unmarshal(res.body, &c.resource)
		if _, wrongType := errors.AsType[*json.UnmarshalTypeError](err); err != nil && !wrongType {
			c.err = fmt.Errorf("%w: the response is not valid JSON", fencing.ErrBusy)
		}
		c.known, c.size = c.err == nil, len(res.body)
	case ctx.Err() != nil, errors.Is(err, fencing.ErrUnreachable), errors.Is(err, ErrCertificate), w.session.status == http.StatusUnauthorized:
		w.err = err
	}
	return c
}

// members returns the paths in a collection. They are sorted, so that parts with the same name keep their numbers.
func (w *walk) members(ctx context.Context, ref string, maxAge time.Duration) (all []string) {
	for page := 0; page < pagesMax && ref != ""; page++ {
		c := w.get(ctx, ref, maxAge)
		all, ref = append(all, paths(c.Members)...), c.Next
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// paths returns the valid paths among at most resourcesMax links, without a final slash.
func paths(links []link) (all []string) {
	for _, l := range links[:min(len(links), resourcesMax)] {
		if path, err := localPath(l.ID); err == nil {
			all = append(all, strings.TrimSuffix(path, "/"))
		}
	}
	return all
}

// pagePath is localPath for a link that may select a page of a collection.
func pagePath(ref string) (string, bool) {
	base, query, paged := strings.Cut(ref, "?")
	path, err := localPath(base)
	if paged {
		return path + "?" + query, err == nil && pageQuery.MatchString(query)
	}
	return path, err == nil
}
