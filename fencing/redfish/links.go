package redfish

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/haven-ha/haven/fencing"
)

// link is a reference to another resource.
type link struct {
	ID string `json:"@odata.id"`
}

// UnmarshalJSON also accepts a bare path, as Cisco IMC 3 writes it. Anything else is an empty link.
func (l *link) UnmarshalJSON(data []byte) error {
	type plain link // without this method
	if json.Unmarshal(data, &l.ID) != nil {
		_ = json.Unmarshal(data, (*plain)(l))
	}
	return nil
}

// serviceRoot holds the relevant fields of the ServiceRoot.
type serviceRoot struct {
	Systems        link `json:"Systems"`
	SessionService link `json:"SessionService"`
	AccountService link `json:"AccountService"`
	Links          struct {
		Sessions link `json:"Sessions"`
	} `json:"Links"`
}

func (r serviceRoot) systems() string { return r.Systems.ID }

func (r serviceRoot) sessions() string {
	if r.SessionService.ID == "" {
		return r.Links.Sessions.ID
	}
	return cmp.Or(r.Links.Sessions.ID, strings.TrimSuffix(r.SessionService.ID, "/")+"/Sessions")
}

// serviceRoot reads the service root, which needs no login. It is empty if that fails.
func (s *session) serviceRoot(ctx context.Context) (r serviceRoot) {
	for _, path := range []string{root, root + "/"} {
		res, err := s.request(ctx, request{method: http.MethodGet, path: path, anonymous: s.token == ""})
		if err == nil {
			_ = json.Unmarshal(res.body, &r)
		}
		if !errors.Is(err, fencing.ErrUnsupported) {
			break
		}
	}
	return r
}

// requestOrFollowLink sends a request to its usual path, which saves a slow BMC a request. If that is refused and the service
// root links to another path, it sends the request there. It also returns the path that it used last.
func (s *session) requestOrFollowLink(ctx context.Context, linked func(serviceRoot) string, q request) (*answer, string, error) {
	res, err := s.request(ctx, q)
	status := s.status
	// Some BMCs answer 401 or 500 for a path that they do not have.
	if err == nil || status == 0 || (errors.Is(err, fencing.ErrBusy) && status != http.StatusInternalServerError) {
		return res, q.path, err
	}
	path, pathErr := localPath(linked(s.serviceRoot(ctx)))
	if pathErr != nil || (strings.TrimSuffix(path, "/") == strings.TrimSuffix(q.path, "/") && errors.Is(err, fencing.ErrAuth)) || path == q.path {
		s.status = status
		return nil, q.path, err
	}
	q.path = path
	res, err = s.request(ctx, q)
	return res, path, err
}

// onlySystem finds the path of the BMC's only system.
func (s *session) onlySystem(ctx context.Context) (string, error) {
	res, _, err := s.requestOrFollowLink(ctx, serviceRoot.systems, request{method: http.MethodGet, path: root + "/Systems"})
	if err != nil {
		return "", fmt.Errorf("list the systems: %w", err)
	}
	var c collection
	if err := res.decode(&c); err != nil {
		return "", fmt.Errorf("list the systems: %w", err)
	}
	return c.only()
}
