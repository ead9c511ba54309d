package libvirt

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// Source is a VM's definition, and what it was made from.
type Source struct {
	// XML is as [Client.Definition] returns it. Stored is the persistent definition, or nil.
	XML, Stored []byte
	// SHA is as [haven.VMInfo.SourceSHA].
	SHA string
	// BackupFiles are the scratch and target files of a running backup job.
	BackupFiles []string
	// Mirrors are its running block copies.
	Mirrors []Mirror
	// full and migratable are the two forms of its live definition. They are empty if it is not active.
	full, migratable string
}

// Source reads a VM's definitions. They hold its console passwords, if it has any.
func (c *Client) Source(ctx context.Context, id haven.VMID) (Source, error) {
	source, err := call(ctx, c.probe, "read definition of "+string(id), func(_ context.Context, l *lv.Libvirt) (Source, error) {
		d, err := LookupDomain(l, id)
		if err != nil {
			return Source{}, err
		}
		persistent, err := l.DomainIsPersistent(d)
		if err != nil {
			return Source{}, err
		}
		return c.readSource(l, d, persistent != 0)
	})
	return source, WrapCallError("read definition", err)
}

// readSource reads the definition with which a domain is to be restarted.
//
// It merges the definitions of transient domains too: after an undefine, libvirt goes on
// returning the removed definition as the inactive one, whatever happens to the disks.
func (c *Client) readSource(l *lv.Libvirt, d lv.Domain, persistent bool) (s Source, err error) {
	stored, err := readDomainXML(l, d, definitionFlags)
	if s.XML = []byte(stored); persistent {
		s.Stored = s.XML
	}
	if err != nil || d.ID == -1 {
		return s, err
	}
	live, err := readDomainXML(l, d, liveFlags)
	if err != nil {
		return s, err
	}
	// The migratable form lacks block jobs, and the backing files that libvirt found in headers.
	full, err := readDomainXML(l, d, 0)
	if err != nil {
		return s, err
	}
	s.full, s.migratable = full, live
	var chains []Drive
	merged, err := restartDefinition(stored, live)
	if err == nil {
		chains, err = Drives([]byte(full))
	}
	if err == nil {
		s.Mirrors, err = mirrors(full)
	}
	if err != nil {
		return s, &Error{Op: "compare the live and the stored definition of " + d.Name, Kind: ErrFailed, Err: err}
	}
	s.XML, s.BackupFiles = []byte(merged), c.backupFiles(d.Name)
	if merged != stored {
		defined, err := l.DomainIsPersistent(d) // Callers that do not need Stored have not asked.
		if err != nil {
			return s, err
		}
		if defined != 0 {
			s.XML = WithPersistent(s.XML, []byte(stored))
		}
	}
	described := fmt.Appendf(nil, "%s%v%v", s.Stored, chains, s.BackupFiles)
	for _, m := range s.Mirrors {
		described = fmt.Append(described, m)
	}
	s.SHA = DefinitionSHA(described)[:16]
	return s, nil
}

// restartDefinition merges the two definitions of an active domain. A domain that is not persistent has the overlays
// of its transient disks in both.
func restartDefinition(stored, live string) (_ string, err error) {
	if stored, err = withoutTransientOverlays(stored); err != nil {
		return "", err
	}
	if live, err = withoutTransientOverlays(live); err != nil {
		return "", err
	}
	return mergeLiveDevices(stored, live)
}

// backupFiles reads the files of a domain's backup job from its state file. libvirt would log an error
// for each question about a domain that has none.
func (c *Client) backupFiles(name string) (files []string) {
	text, _ := os.ReadFile(filepath.Join(c.opts.StateDir, name+".xml"))
	if !bytes.Contains(text, []byte("<domainbackup")) {
		return nil
	}
	status, err := domxml.NewSplicer(string(text))
	if err != nil {
		return nil
	}
	for _, disk := range status.Root.Child("backups").Child("domainbackup").Child("disks").All("disk") {
		for _, file := range disk.All("scratch", "target") {
			files = append(files, file.Attr("file"))
		}
	}
	return files
}

// SaveDefinition writes a definition to a file in AsideDir, and returns its path.
func (h Hypervisor) SaveDefinition(xml []byte) (string, error) {
	p, err := Parse(xml)
	if err != nil {
		return "", err
	}
	return definitionFile(h.AsideDir, p.Name, p.ID, xml), backUpDefinition(h.AsideDir, p.Name, p.ID, xml)
}

func definitionFile(dir, name string, id haven.VMID, xml []byte) string {
	return filepath.Join(dir, fmt.Sprintf("%s-%s-%s.xml", fileName(name), id, DefinitionSHA(xml)[:12]))
}
