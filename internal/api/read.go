package api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// The parameters of every list that is paged.
var (
	limitParam = Param{Name: "limit", Description: "Maximum number of entries. The Link header points to the next page.", Example: "100"}
	afterParam = Param{Name: "after", Description: "Key of the last entry of the previous page.", Example: "00000000-0000-4000-8000-000000000001"}
)

// maxPage bounds the entries of a page.
const maxPage = 10000

// paged reports whether the route returns a list that supports pagination.
func (r Route) paged() bool { return r.Key != "" }

// hasETag reports whether the route's responses carry an ETag.
func (r Route) hasETag() bool {
	return strings.HasPrefix(r.Pattern, http.MethodGet+" ") && r.Stream == nil
}

// page returns the requested page of a list and sets the Link header to the next one. Without
// pagination parameters, it returns the answer unchanged.
func (r Route) page(answer any, c *Call) (any, error) {
	query := c.req.URL.Query()
	if !r.paged() || (!query.Has(limitParam.Name) && !query.Has(afterParam.Name)) {
		return answer, nil
	}
	limit := maxPage
	if text := query.Get(limitParam.Name); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxPage {
			return nil, problem(http.StatusBadRequest, "bad request", fmt.Sprintf("limit must be from 1 to %d, not %.30q", maxPage, text))
		}
		limit = n
	}
	all, keys, err := r.entries(answer)
	if err != nil {
		return nil, err
	}
	if after := query.Get(afterParam.Name); after != "" {
		at := slices.Index(keys, after)
		if at < 0 {
			return nil, problem(http.StatusBadRequest, "bad request", fmt.Sprintf("after: %.100q is not in the list; start again from the first page", after))
		}
		for at < len(keys) && keys[at] == after {
			at++
		}
		all, keys = all[at:], keys[at:]
	}
	if len(all) <= limit {
		return all, nil
	}
	for limit < len(all) && keys[limit] == keys[limit-1] {
		limit++ // Entries with the same key stay on one page.
	}
	if limit < len(all) {
		query.Set(afterParam.Name, keys[limit-1])
		next := url.URL{Path: c.req.URL.Path, RawQuery: query.Encode()}
		c.responseHeader.Set("Link", "<"+next.String()+`>; rel="next"`)
	}
	return all[:limit], nil
}

// entries returns the JSON entries of a list and their keys. The list may be raw JSON that was relayed
// from the master.
func (r Route) entries(answer any) (all []json.RawMessage, keys []string, err error) {
	data, err := json.Marshal(answer)
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read list of %s: %w", r.Pattern, err)
	}
	keys = make([]string, len(all))
	for i, raw := range all {
		var fields map[string]json.RawMessage
		if err := json.Unmarshal(raw, &fields); err != nil {
			return nil, nil, fmt.Errorf("read entry %d of %s: %w", i+1, r.Pattern, err)
		}
		if err := json.Unmarshal(fields[r.Key], &keys[i]); err != nil {
			return nil, nil, fmt.Errorf("read %s of entry %d of %s: %w", r.Key, i+1, r.Pattern, err)
		}
	}
	return all, keys, nil
}

// setAndMatchETag sets an ETag derived from data, and reports whether it matches the request's If-None-Match.
func setAndMatchETag(w http.ResponseWriter, r *http.Request, data []byte) bool {
	sum := sha256.Sum256(data)
	tag := `"` + hex.EncodeToString(sum[:12]) + `"`
	w.Header().Set("ETag", tag)
	w.Header().Set("Cache-Control", "no-store") // Only clients that handle ETags explicitly should keep responses.
	return hasAnswer(r, tag)
}

// hasAnswer reports whether the request's If-None-Match names the ETag.
func hasAnswer(r *http.Request, tag string) bool {
	for known := range strings.SplitSeq(r.Header.Get("If-None-Match"), ",") {
		if strings.TrimPrefix(strings.TrimSpace(known), "W/") == tag {
			return true
		}
	}
	return false
}
