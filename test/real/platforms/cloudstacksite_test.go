package platforms

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	fake "github.com/haven-ha/haven/test/real/fakecloudstack"
	"github.com/haven-ha/haven/vmrestart/cloudstack"
)

// injected is the text of random errors.
const injected = "the database is away"

// csSite is a fake CloudStack behind an in-memory network. It needs virtual time.
type csSite struct {
	*fake.Server
	seed uint64
	// Of 256 requests, this many reads fail, and this many changes lose the request or the reply.
	badReads, badChanges byte
}

// virtual runs a subtest in virtual time.
func virtual(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, test)
	})
}

func newCloudStack(t *testing.T, seed uint64) (*csSite, subject) {
	site := &csSite{Server: fake.New(seed, t.Errorf, "c1", "c2", "c3"), seed: seed}
	w := &wire{manager: site.dial}
	// The cs client does not encode a tilde as Java does, so only this key has one.
	client, err := cloudstack.New(cloudstack.Config{URL: "http://127.0.0.1:8080/client/api", APIKey: fake.APIKey + "~\n", SecretKey: fake.SecretKey + "\n", Dial: w.dial})
	must.NoError(t, err)
	return site, subject{site: site, Platform: client, wire: w, recovery: "command=startVirtualMachine"}
}

func (c *csSite) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go c.answer(far)
	return near, nil
}

// answer serves one request. Its fate follows from the seed, its content and the time, so it does
// not depend on the order of goroutines.
func (c *csSite) answer(conn net.Conn) {
	defer conn.Close()
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil || req.ParseForm() != nil {
		return
	}
	dice, command := sha256.Sum256(fmt.Append(nil, c.seed, req.Form.Get("signature"), time.Now().UnixNano())), req.Form.Get("command")
	time.Sleep(10*time.Millisecond + time.Duration(dice[0])*200*time.Microsecond)
	w := httptest.NewRecorder()
	switch read := strings.HasPrefix(command, "list") || strings.HasPrefix(command, "query"); {
	case read && dice[1] < c.badReads:
		writeJSON(w, 530, object{"errorresponse": object{"errortext": injected}})
	case !read && dice[1] < c.badChanges:
		if dice[2]%2 == 0 {
			c.ServeHTTP(w, req)
		}
		return
	default:
		c.ServeHTTP(w, req)
	}
	_ = w.Result().Write(conn)
}

func (c *csSite) deploy(host string, vms ...fake.VM) (lastID string) {
	c.Do(func() {
		for _, v := range vms {
			lastID = c.Deploy(v, host).ID
		}
	})
	return lastID
}

func (c *csSite) boot(name, host string) string {
	return c.deploy(host, fake.VM{Name: name, Project: name == "db", HA: name == "web"})
}

func (c *csSite) remove(id string) { c.Do(func() { c.VM(id).Expunged = true }) }

func (c *csSite) crash(id string) {
	c.Do(func() {
		c.VM(id).RunsOn = nil
		c.Report(c.VM(id).Host)
	})
}

func (c *csSite) powerOff(host string) { c.Do(func() { c.PowerOff(host) }) }
func (c *csSite) powerOn(host string)  { c.Do(func() { c.PowerOn(host) }) }

// runsOn takes time like a request, so that polling it advances the virtual clock.
func (c *csSite) runsOn(id string) (host string) {
	time.Sleep(time.Millisecond)
	c.Do(func() {
		if h := c.VM(id).RunsOn; h != nil {
			host = h.Name
		}
	})
	return host
}

func (c *csSite) recoveries(id string) (n int) {
	c.Do(func() { n = c.VM(id).Starts })
	return n
}

// states returns a host's status and resource state.
func (c *csSite) states(host string) (both string) {
	c.Do(func() { both = c.Host(host).Status + " " + c.Host(host).ResourceState })
	return both
}
