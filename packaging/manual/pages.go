package main

import (
	"cmp"
	"errors"
	"maps"
	"regexp"
	"strings"

	"github.com/haven-ha/haven/internal/cli"
)

// manual holds the header fields that all pages share.
type manual struct{ date, version string }

// verbs returns the pages of a command and its subcommands, by file name.
func (m manual) verbs(v cli.Verb) map[string]string {
	pages := map[string]string{}
	name := fileName(v.Path)
	p := newPage(name, "1", m.date, m.version, v.Short)
	p.heading("Synopsis")
	use := strings.TrimPrefix(v.Use, v.Path)
	if len(v.Verbs) > 0 {
		use = " VERB"
	}
	p.WriteString(bold(v.Path) + escape(use) + "\n")
	p.heading("Description")
	p.text(cmp.Or(v.Long, v.Short+"."))
	if len(v.Verbs) > 0 {
		p.heading("Verbs")
	}
	for _, below := range v.Verbs {
		p.item(refer(fileName(below.Path), "1"), below.Short)
		maps.Copy(pages, m.verbs(below))
	}
	options(p, "Options", v.Flags)
	options(p, "Options of every verb", v.Common)
	if v.Example != "" {
		p.heading("Examples")
		p.verbatim(v.Example)
	}
	p.heading("See also")
	if parent, _, found := strings.CutLast(v.Path, " "); found {
		p.WriteString(refer(fileName(parent), "1") + "\n")
	} else {
		p.WriteString(refer("haven.yaml", "5") + ",\n" + refer("havend", "8") + "\n")
		p.WriteString(".PP\nThe manual starts at\n" + italic("/usr/share/doc/haven-cli/README.md") + ".\n")
	}
	pages[name+".1"] = p.String()
	return pages
}

func refer(name, section string) string { return bold(name) + "(" + section + ")" }

func options(p *page, heading string, flags []cli.Flag) {
	if len(flags) == 0 {
		return
	}
	p.heading(heading)
	for _, f := range flags {
		tag := bold("--" + f.Name)
		if f.Short != "" {
			tag = bold("-"+f.Short) + ", " + tag
		}
		if f.Value != "" {
			tag += " " + italic(f.Value)
		}
		text := f.Usage
		if f.Default != "" {
			text += " (default: " + f.Default + ")"
		}
		p.item(tag, text)
	}
}

// about holds the parts of each daemon's page that do not come from its help output.
var about = map[string]struct{ short, text, files string }{
	"havend": {
		"agent of a Haven cluster",
		`havend runs on every host of a cluster, including witnesses. It reports its host's state, monitors the other hosts, and starts virtual machines on the orders of the elected master.

On SIGHUP it rereads secrets and certificates. On SIGTERM it tells the cluster that it is stopping, and exits; virtual machines keep running.

Exits with 0 when it was asked to stop, 1 when it failed, 2 for a wrong command line.`,
		"/var/lib/haven\x00its state, unless data_dir says otherwise\n/run/haven/havend.sock\x00local socket for root",
	},
	"haven-helper": {
		"lists the virtual machines of a Haven host",
		`haven-helper runs beside havend(8). It lists the host's virtual machines over HTTPS and writes its own heartbeat to every store, so that a dead agent is not mistaken for a dead host. It changes no virtual machine, and keeps running when the agent is stopped. If the agent dies while the host's watchdog is armed, the helper feeds the watchdog; stopping the helper then resets the host. It also keeps the host's storage lease from stalling the virtual machines while the agent is down.

On SIGHUP it rereads its password and certificate.`,
		"",
	},
}

// daemon returns a daemon's page, with the options taken from its --help output.
func (m manual) daemon(name, help string) string {
	d := about[name]
	p := newPage(name, "8", m.date, m.version, d.short)
	p.heading("Synopsis")
	p.WriteString(bold(name) + " [options]\n")
	p.heading("Description")
	p.text(d.text)
	p.heading("Options")
	for _, o := range regexp.MustCompile(`(?m)^  --?(\S+)(?: (\S+))?\n((?:    \t.*\n?)+)`).FindAllStringSubmatch(help, -1) {
		tag := bold("--" + o[1])
		if o[2] != "" {
			tag += " " + italic(o[2])
		}
		p.item(tag, strings.TrimSpace(strings.ReplaceAll(o[3], "    \t", "")))
	}
	p.heading("Files")
	p.item(italic("/etc/haven/haven.yaml"), "configuration of the cluster")
	for line := range strings.Lines(d.files) {
		path, what, _ := strings.Cut(strings.TrimSpace(line), "\x00")
		p.item(italic(path), what)
	}
	p.heading("See also")
	p.WriteString(refer("haven", "1") + ",\n" + refer("haven.yaml", "5") + "\n")
	return p.String()
}

// configuration returns haven.yaml(5), built from the Markdown reference of all keys.
func (m manual) configuration(doc string) (string, error) {
	p := newPage("haven.yaml", "5", m.date, m.version, "configuration of a Haven cluster")
	p.heading("Description")
	p.text(`After haven init or haven join, this file has only the host's own keys, and haven config changes the cluster's settings. The file can also describe the whole cluster; it must then be the same on every host. A commented sample is /usr/share/haven/haven.yaml.

  havend --check

prints everything that is wrong with the file and with the files that it names. A duration is a number with a unit (ms, s, m, h). A path is absolute. In place of a path that holds a secret, credential:NAME names a credential that systemd gives to the service.`)
	_, keys, begins := strings.Cut(doc, "<!-- begin generated")
	keys, _, ends := strings.Cut(keys, "<!-- end generated -->")
	if !begins || !ends {
		return "", errors.New("the generated part is missing")
	}
	for line := range strings.Lines(keys) {
		line = strings.TrimSpace(line)
		if title, ok := strings.CutPrefix(line, "### "); ok {
			p.heading(strings.ReplaceAll(title, "`", ""))
			continue
		}
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		switch {
		case line == "" || strings.HasPrefix(line, "|--") || strings.HasPrefix(line, "| key "):
		case len(cells) == 5:
			key(p, cells)
		case len(cells) == 4: // times of the profiles
			p.item(bold(strings.Trim(cells[0], "`")), "fast "+cells[1]+", normal "+cells[2]+", calm "+cells[3])
		case !strings.HasPrefix(line, "|") && !strings.HasSuffix(line, "-->"):
			p.text(line)
		}
	}
	p.heading("See also")
	p.WriteString(refer("haven", "1") + ",\n" + refer("havend", "8") + "\n")
	return p.String(), nil
}

// key writes one row of the reference table: name, type, default, range and description.
func key(p *page, cells []string) {
	about := cells[1]
	if cells[2] != "–" {
		about += ", " + strings.Trim(strings.Replace(cells[2], "`", "default ", 1), "*`")
	}
	if cells[3] != "–" {
		about += "; " + cells[3]
	}
	p.item(bold(strings.Trim(cells[0], "`")), "("+about+")")
	p.WriteString(".br\n")
	p.lines(cells[4])
}
