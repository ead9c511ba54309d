package operator

import (
	"context"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
)

func (ap *API) loginLinkRoute() api.Route {
	return api.Route{
		Pattern: "POST " + client.PathLoginLink, Access: api.AccessViewer, MaxBytes: client.MaxSmallBytes, Serve: ap.loginLink,
		Summary: "Returns a link that logs the caller in to this agent's dashboard once, within five minutes.",
		Body:    client.LinkRequest{}, Answer: client.LoginLink{},
	}
}

func (ap *API) loginLink(_ context.Context, c *api.Call) (any, error) {
	address, ok := ap.d.Hosts.APIAddress(ap.d.Host)
	if !ok {
		return nil, api.Refused("%s is no longer a host of the cluster; use another host", ap.d.Host)
	}
	link, err := ap.Sessions.NewLink(c, address)
	if err != nil {
		return nil, err
	}
	ap.d.Log.Info("created a login link for the dashboard", "by", c.By, "name", link.Name, "role", link.Role)
	return link, nil
}
