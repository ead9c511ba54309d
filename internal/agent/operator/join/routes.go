package join

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
)

// Routes returns the routes for operators and for joining hosts.
func (sv *Server) Routes() []api.Route {
	refused, missing := []int{http.StatusConflict}, []int{http.StatusNotFound}
	return append(sv.applicantRoutes(), []api.Route{
		{
			Pattern: "GET " + client.PathInvitations, Access: api.AccessViewer, Key: "host", Answer: []client.Invitation{},
			Summary: "The invitations of new hosts, without their tokens.", Serve: sv.d.Audit.AtMaster(sv.viewInvitations),
		},
		{
			Pattern: "POST " + client.PathInvitations, Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Errors: refused,
			Summary: "Invites a host and returns its join token once. An earlier token for the host stops working.",
			Body:    client.InviteAct{}, Answer: client.NewInvitation{}, Serve: sv.invite,
		},
		{
			Pattern: "POST " + client.PathInvitations + "/{host}/revoke", Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Errors: missing,
			Summary: "Revokes a host's join token.", Body: client.Act{}, Answer: client.Done{}, Serve: sv.revoke,
		},
		{
			Pattern: "GET " + client.PathSigner, Access: api.AccessViewer, Errors: missing, Answer: client.Signer{},
			Summary: "The signer of host certificates, without its key.", Serve: sv.d.Audit.AtMaster(sv.viewSigner),
		},
		{
			Pattern: "POST " + client.PathSigner, Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Errors: refused,
			Summary: "Installs or replaces the signer, if every host accepts its certificates.",
			Body:    client.SignerAct{}, Answer: client.Signer{}, Serve: sv.installSigner,
		},
	}...)
}

func (sv *Server) applicantRoutes() []api.Route {
	route := func(path, summary string, answer any, serve func(context.Context, *applicant) (any, error)) api.Route {
		return api.Route{
			Pattern: "POST " + path, Access: api.AccessPublic, MaxBytes: client.MaxSmallBytes, Summary: summary,
			Body: enroll.Application{}, Answer: answer, Errors: []int{http.StatusConflict}, Serve: sv.withToken(serve),
		}
	}
	return []api.Route{
		{
			Pattern: "GET " + enroll.PathCA, Access: api.AccessPublic, Answer: enroll.Authorities{},
			Summary: "The cluster's CA certificates, which a joining host compares with its token.",
			Serve: func(context.Context, *api.Call) (any, error) {
				return enroll.Authorities{CA: sv.d.Credentials.CA()}, nil
			},
		},
		route(enroll.PathPreview, "For 'haven join': returns the settings that the host would get, and tests its fence devices.", enroll.Preview{}, sv.preview),
		route(enroll.PathRedeem, "For 'haven join': uses a join token and adds the host.", enroll.Grant{}, sv.redeem),
		route(enroll.PathWithdraw, "For 'haven join': takes back the join of a host whose agent has never registered.", client.Done{}, sv.withdraw),
	}
}

// withToken returns a handler that runs serve at the master, for the holder of a join token.
func (sv *Server) withToken(serve func(context.Context, *applicant) (any, error)) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		var q enroll.Application
		if err := c.Decode(&q); err != nil {
			return nil, err
		}
		if !sv.d.Consensus.IsMaster() {
			return sv.forward(ctx, c, q)
		}
		a, err := sv.authenticate(q, c.At)
		if err != nil {
			return nil, err
		}
		return serve(ctx, a)
	}
}

// forward passes an application to the master. One that came from another agent is not passed on.
func (sv *Server) forward(ctx context.Context, c *api.Call, q enroll.Application) (any, error) {
	master, ok := sv.d.Consensus.Master()
	if !ok || master == sv.d.Host || c.From != "" {
		return nil, fmt.Errorf("the cluster has no master at the moment: %w", haven.ErrUnavailable)
	}
	var answer json.RawMessage
	err := sv.d.Client.Post(ctx, master, c.URI(), q, &answer)
	if err != nil && api.ErrorOf(err).Status == http.StatusInternalServerError {
		return nil, fmt.Errorf("%w: %s", haven.ErrUnavailable, err.Error())
	}
	return answer, err
}
