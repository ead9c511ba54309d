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

	"github.com/haven-ha/haven/internal/client"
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
	page, isPage := answer.(client.Page)
	if !isPage {
		if !r.paged() || !c.WantsPage() {
			return answer, nil
		}
		all, keys, err := r.entries(answer)
		if err != nil {
			return nil, err
		}
		span, err := c.Page(keys)
		if err != nil {
			return nil, err
		}
		page = client.Page{Entries: all[span.From:span.To], Link: span.Link}
	}
	if page.Link != "" {
		c.responseHeader.Set("Link", page.Link)
	}
	return page.Entries, nil
}

// WantsPage reports whether the request has a pagination parameter.
func (c *Call) WantsPage() bool {
	query := c.req.URL.Query()
	return query.Has(limitParam.Name) || query.Has(afterParam.Name)
}

// Span is the place of a page in its list.
type Span struct {
	From, To int
	// Link is the header that points to the next page, if there is one.
	Link string
}

// Page returns where the requested page is in a list whose entries have these keys.
func (c *Call) Page(keys []string) (Span, error) {
	query := c.req.URL.Query()
	limit := maxPage
	if text := query.Get(limitParam.Name); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxPage {
			return Span{}, BadRequest(fmt.Errorf("limit must be from 1 to %d, not %.30q", maxPage, text))
		}
		limit = n
	}
	var span Span
	if after := query.Get(afterParam.Name); after != "" {
		at := slices.Index(keys, after)
		if at < 0 {
			return Span{}, BadRequest(fmt.Errorf("after: %.100q is not in the list; start again from the first page", after))
		}
		span.From = endOfRun(keys, at)
	}
	span.To = len(keys)
	if span.From+limit < len(keys) {
		span.To = endOfRun(keys, span.From+limit-1) // Entries with the same key stay on one page.
	}
	if span.To < len(keys) {
		query.Set(afterParam.Name, keys[span.To-1])
		next := url.URL{Path: c.req.URL.Path, RawQuery: query.Encode()}
		span.Link = "<" + next.String() + `>; rel="next"`
	}
	return span, nil
}

// endOfRun returns the index of the first key after keys[at] that differs from it, or the length of keys.
func endOfRun(keys []string, at int) int {
	end := at + 1
	for end < len(keys) && keys[end] == keys[at] {
		end++
	}
	return end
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
