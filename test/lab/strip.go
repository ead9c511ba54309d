package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// With Config.Feeds, each host has that many power supplies. Supplies "a" and "b" are
// plugged into separate switched power strips. Each strip is a process with an address
// on the BMC network and an outlet named after each host. A host and its BMC run while
// at least one supply has power. When power returns after a total loss, the BMC starts
// and the host boots, like a server with an always-on restore policy.

const (
	maxFeeds  = 2
	stripPort = "9000"
	stripTime = 20 * time.Second // for one connection
)

// Exit codes of the outlet program (see [Feed]) for a status query. Any other code is an error.
const (
	OutletOn  = 10
	OutletOff = 11
)

// Feed is one power supply of a host.
type Feed struct {
	Name  string // a or b, as the strip that it is plugged into
	Strip string // that strip's address
	// Program switches or reads an outlet from inside a host. Its arguments are
	// haven-lab:outlet, the strip's address, the action (on, off or status) and the host's name.
	Program string
}

// feedNames are the names of each host's supplies, and of the strips.
func (s *spec) feedNames() []string { return []string{"a", "b"}[:s.Feeds] }

func stripNS(name string) string { return "p-" + name }

// stripAddress returns a strip's address on the BMC network.
func stripAddress(name string) string { return fmt.Sprintf("10.78.0.%d", 251+int(name[0]-'a')) }

func (s *spec) stripDir(name string) string    { return s.file("strips", name) }
func (s *spec) stripCgroup(name string) cgroup { return s.cgroup("strip-" + name) }

func (s *spec) newFeeds() (feeds []Feed) {
	for _, name := range s.feedNames() {
		feeds = append(feeds, Feed{Name: name, Strip: stripAddress(name), Program: s.binary()})
	}
	return feeds
}

// outletOff returns the path of the marker file that exists while the outlet is off.
func (c chassis) outletOff(feed string) string {
	return filepath.Join(c.spec.stripDir(feed), c.host+".off")
}

func (c chassis) outletStuck(feed string) string {
	return filepath.Join(c.spec.stripDir(feed), c.host+".stuck")
}

func isThere(file string) (bool, error) {
	_, err := os.Lstat(file)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (c chassis) outlet(feed string) (on bool, err error) {
	off, err := isThere(c.outletOff(feed))
	return !off && err == nil, err
}

// powered says whether any of the feeds has power; a host without feeds always
// has.
func (c chassis) powered(feeds []string) (bool, error) {
	for _, f := range feeds {
		if on, err := c.outlet(f); on || err != nil {
			return on, err
		}
	}
	return c.spec.Feeds == 0, nil
}

// switchOutlet switches an outlet and returns the processes that it started. The outlet
// reads as off only after everything that depends on it has stopped, because a real
// supply's hold-up time is much shorter than stopping the processes takes.
func (c chassis) switchOutlet(ctx context.Context, feed string, on bool) ([]*daemon, error) {
	ctx, cancel := context.WithTimeout(ctx, powerTimeout)
	defer cancel()
	unlock, err := c.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if stuck, err := isThere(c.outletStuck(feed)); stuck || err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(c.spec.feedNames(), func(f string) bool { return f == feed })
	lives := len(others) > 0
	if lives {
		if lives, err = c.powered(others); err != nil {
			return nil, err
		}
	}
	was, err := c.outlet(feed)
	if was == on || err != nil {
		return nil, err
	}
	if !on {
		if !lives {
			err = errors.Join(c.recordOutage(), c.spec.bmcOff(ctx, c.host, true), c.offLocked(ctx))
		}
		if err != nil {
			return nil, err
		}
		return nil, touch(c.outletOff(feed))
	}
	if err := os.Remove(c.outletOff(feed)); err != nil || lives {
		return nil, err
	}
	return c.powerReturns(ctx, RestoreOn)
}

// startStrips starts the lab's power strips and waits until they answer.
func (l *Lab) startStrips(ctx context.Context) error {
	s := l.spec
	for _, name := range s.feedNames() {
		log := s.file("log", "strip-"+name+".log")
		d, err := startDaemon(log, s.netnsPath(stripNS(name)), s.stripCgroup(name), s.binary(), childStrip, s.Dir, name)
		if err != nil {
			return fmt.Errorf("start power strip %s: %w", name, err)
		}
		l.adopt(d)
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		err = poll(ctx, 5*time.Millisecond, func() (bool, error) {
			if !d.alive() {
				return false, errors.New(lastLines(log))
			}
			conn, err := dialIn(ctx, s.netnsPath(stripNS(name)), "tcp", net.JoinHostPort(stripAddress(name), stripPort))
			if err != nil {
				return false, nil
			}
			return true, conn.Close()
		})
		cancel()
		if err != nil {
			return fmt.Errorf("wait for power strip %s: %w", name, err)
		}
	}
	return nil
}

// runStrip is the main function of a power strip process.
func runStrip(dir, name string) error {
	s, err := loadSpec(dir)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", net.JoinHostPort(stripAddress(name), stripPort))
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			return fmt.Errorf("accept: %w", err)
		}
		go func() {
			defer conn.Close() //nolint:errcheck // the answer is written or it is not
			_ = conn.SetDeadline(time.Now().Add(stripTime))
			line, err := bufio.NewReader(io.LimitReader(conn, 256)).ReadString('\n')
			if err != nil {
				return // only a connectivity check
			}
			answer, err := s.stripAnswers(name, strings.Fields(line))
			if err != nil {
				answer = "error: " + err.Error()
				fmt.Fprintf(os.Stderr, "%s %q: %v\n", time.Now().Format(time.StampMilli), line, err)
			}
			_, _ = fmt.Fprintln(conn, answer)
		}()
	}
}

// stripAnswers executes a request to a strip, which consists of an action and a host name.
func (s *spec) stripAnswers(name string, words []string) (answer string, err error) {
	if len(words) != 2 {
		return "", errors.New("want a word and an outlet")
	}
	h, err := s.host(words[1])
	if err != nil {
		return "", err
	}
	c := chassis{spec: s, host: h.Name}
	switch words[0] {
	case "status":
		on, err := c.outlet(name)
		return map[bool]string{true: "on", false: "off"}[on], err
	case "on", "off":
		if err := c.noteIn(c.outletLog(), words[0]+" "+name); err != nil {
			return "", err
		}
		started, err := c.switchOutlet(context.Background(), name, words[0] == "on")
		for _, d := range started {
			go d.wait() // ends with the host, at the latest with the strip
		}
		return "done", err
	default:
		return "", fmt.Errorf("unknown word %q", words[0])
	}
}

// runOutlet is the program by which a host switches an outlet or reads it.
func runOutlet(address, word, outlet string) (code int, err error) {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(address, stripPort), 5*time.Second)
	if err != nil {
		return 1, err
	}
	defer conn.Close() //nolint:errcheck // nothing to lose after the answer
	_ = conn.SetDeadline(time.Now().Add(stripTime))
	if _, err := fmt.Fprintf(conn, "%s %s\n", word, outlet); err != nil {
		return 1, err
	}
	answer, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return 1, fmt.Errorf("read answer: %w", err)
	}
	switch answer = strings.TrimSpace(answer); {
	case word == "status" && answer == "on":
		return OutletOn, nil
	case word == "status" && answer == "off":
		return OutletOff, nil
	case word != "status" && answer == "done":
		return 0, nil
	}
	return 1, errors.New(answer)
}

// SwitchOutlet simulates switching an outlet manually. It does not appear in [Host.OutletCommands].
func (h *Host) SwitchOutlet(ctx context.Context, feed string, on bool) error {
	h.mark(fmt.Sprintf("outlet %s %v", feed, on))
	started, err := h.chassis().switchOutlet(ctx, feed, on)
	for _, d := range started {
		h.lab.adopt(d)
	}
	return err
}

// OutletIsOn returns the state of the host's outlet as the strip reports it.
func (h *Host) OutletIsOn(feed string) (bool, error) { return h.chassis().outlet(feed) }

// StickOutlet jams or frees the relay of the host's outlet. While it is jammed, the strip
// reports success for commands, but the outlet does not change.
func (h *Host) StickOutlet(feed string, stuck bool) error {
	h.mark(fmt.Sprintf("outlet %s stuck %v", feed, stuck))
	if stuck {
		return touch(h.chassis().outletStuck(feed))
	}
	return os.RemoveAll(h.chassis().outletStuck(feed))
}

func (c chassis) outletLog() string { return filepath.Join(c.spec.hostDir(c.host), "outlets.log") }

// OutletCommands are the commands that came to the power strips for this host so
// far, oldest first, such as "off a".
func (h *Host) OutletCommands() ([]PowerCommand, error) {
	return readCommands(h.chassis().outletLog())
}
