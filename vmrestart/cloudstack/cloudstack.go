// Package cloudstack recovers the VMs of a fenced host through Apache CloudStack's public
// API, release 4.16 or later. It is tested against a fake, and has not run against a real site.
package cloudstack

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileform"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

const (
	pageSize = 500  // CloudStack's default for default.page.size, which is also its limit
	maxPages = 1000 // ends a listing whose pages never end
	// validity is how long a signature is valid. It must cover the difference between the clocks.
	validity = 5 * time.Minute

	statusBadParameter = 431
	statusNoCommand    = 432 // it does not exist, or the role may not use it
)

// Config says which management server to use.
type Config struct {
	URL               string // such as https://cloud.example.org/client/api
	APIKey, SecretKey string // of a root administrator
	CA                []byte // PEM certificates; empty for the system's
	Dial              func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Client is a [vmrestart.Platform] for one CloudStack installation.
type Client struct {
	url, apiKey, secretKey string
	rest                   *rest.Client
}

var _ vmrestart.Platform = (*Client)(nil)

// New checks the configuration. It does not connect.
func New(cfg Config) (*Client, error) {
	if cfg.Dial == nil {
		return nil, errors.New("cloudstack: Config.Dial is required")
	}
	if err := rest.CheckURL(cfg.URL); err != nil {
		return nil, fmt.Errorf("CloudStack URL: %w", err)
	}
	c := &Client{url: cfg.URL, apiKey: strings.TrimSpace(cfg.APIKey), secretKey: strings.TrimSpace(cfg.SecretKey)}
	if c.apiKey == "" || c.secretKey == "" {
		return nil, errors.New("CloudStack needs both an API key and a secret key")
	}
	conf := &tls.Config{}
	if len(cfg.CA) > 0 {
		conf.RootCAs = x509.NewCertPool()
		if err := fileform.AddRoots(conf.RootCAs, cfg.CA); err != nil {
			return nil, fmt.Errorf("the CA file for CloudStack: %w", err)
		}
	}
	c.rest = rest.New(cfg.Dial, conf)
	return c, nil
}

// Manager returns [haven.ManagerCloudStack].
func (*Client) Manager() haven.Manager { return haven.ManagerCloudStack }

type params map[string]string

// sign returns the signed form of a command, and its signature.
func (c *Client) sign(command string, p params) (form, signature string) {
	all := params{
		"command": command, "apiKey": c.apiKey, "response": "json",
		"signatureversion": "3", "expires": time.Now().UTC().Add(validity).Format("2006-01-02T15:04:05-0700"),
	}
	maps.Copy(all, p)
	java := strings.NewReplacer("+", "%20", "%2A", "*", "~", "%7E") // the server signs URLEncoder's output
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		pairs = append(pairs, name+"="+java.Replace(url.QueryEscape(all[name])))
	}
	form = strings.Join(pairs, "&")
	mac := hmac.New(sha1.New, []byte(c.secretKey))
	mac.Write([]byte(strings.ToLower(form)))
	signature = base64.StdEncoding.EncodeToString(mac.Sum(nil))
	return form + "&signature=" + url.QueryEscape(signature), signature
}

// call sends a command once. All go by POST, which keeps the key out of access logs.
func (c *Client) call(ctx context.Context, command string, p params, into any) error {
	form, signature := c.sign(command, p)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, strings.NewReader(form))
	if err != nil {
		return rest.NotSent(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("User-Agent", "haven")
	reply, err := c.rest.Do(req)
	if err == nil {
		err = c.unwrap(reply, signature, into)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	return nil
}

// unwrap decodes a reply's only member, whose name does not always follow from the command.
func (c *Client) unwrap(reply rest.Reply, signature string, into any) error {
	var outer map[string]json.RawMessage
	var inner json.RawMessage
	if json.Unmarshal(reply.Body, &outer) == nil && len(outer) == 1 {
		for name, value := range outer {
			if strings.HasSuffix(name, "response") {
				inner = value
			}
		}
	}
	var fault struct{ ErrorText string }
	if json.Unmarshal(inner, &fault) != nil {
		return cmp.Or(reply.Err(""), errors.New("the reply is not from CloudStack's API, whose URL ends in /client/api"))
	}
	if reply.Status == http.StatusUnauthorized {
		fault.ErrorText += "; check the keys, the role and this host's clock"
	}
	if reply.Status/100 != 2 {
		return reply.Err(rest.Text(fault.ErrorText, c.apiKey, c.secretKey, signature))
	}
	if err := json.Unmarshal(inner, into); err != nil {
		return fmt.Errorf("the reply is not the expected JSON: %w", err)
	}
	return nil
}

// list reads all pages of a command. The items are under key, which an empty page lacks.
// Pages are offsets, so it fails if their number changes meanwhile: one could be missed.
func list[T any](ctx context.Context, c *Client, command, key string, filter params) ([]T, error) {
	p := params{"pagesize": strconv.Itoa(pageSize)}
	maps.Copy(p, filter)
	var all []T
	total := 0
	for n := 1; n <= maxPages; n++ {
		p["page"] = strconv.Itoa(n)
		var page map[string]json.RawMessage
		err := c.call(ctx, command, p, &page)
		if n == 1 && rest.Status(err) == statusBadParameter && strings.Contains(strings.ToLower(err.Error()), "page size") {
			// The site has a lower limit. Without parameters it sends a first page of that size.
			err = c.call(ctx, command, filter, &page)
		}
		if err != nil {
			return nil, err
		}
		var items []T
		var count int
		if page[key] != nil {
			if err := errors.Join(json.Unmarshal(page[key], &items), json.Unmarshal(page["count"], &count)); err != nil {
				return nil, fmt.Errorf("%s: the reply is not the expected JSON: %w", command, err)
			}
		}
		if n == 1 {
			total, p["pagesize"] = count, strconv.Itoa(len(items))
		}
		if count != total {
			return nil, fmt.Errorf("%s: the list changed between two pages", command)
		}
		if all = append(all, items...); len(all) >= total {
			return all, nil
		}
	}
	return nil, fmt.Errorf("%s: more than %d pages", command, maxPages)
}
