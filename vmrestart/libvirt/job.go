package libvirt

import (
	"cmp"
	"context"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// Job names the job that keeps a VM from migrating, such as "backup job" or "block commit job on
// vda". It returns "" if there is none. A migration does not count.
func (c *Client) Job(ctx context.Context, id haven.VMID) (string, error) {
	return callOncePerVM(ctx, c, "read jobs", id, func(l *lv.Libvirt, d lv.Domain) (string, error) {
		op, err := jobOperation(l, d)
		switch {
		case err != nil:
			return "", err
		case op == noJob:
			return blockJob(l, d)
		}
		return map[lv.DomainJobOperation]string{
			lv.DomainJobOperationStrBackup:         "backup job",
			lv.DomainJobOperationStrSnapshot:       "snapshot job",
			lv.DomainJobOperationStrSnapshotRevert: "snapshot revert job",
			lv.DomainJobOperationStrSnapshotDelete: "snapshot delete job",
			lv.DomainJobOperationStrSave:           "save job",
			lv.DomainJobOperationStrDump:           "memory dump job",
		}[op], nil
	})
}

func blockJob(l *lv.Libvirt, d lv.Domain) (string, error) {
	disks, err := readChains(l, d)
	if err != nil {
		return "", err
	}
	for _, disk := range disks {
		found, kind, _, _, _, err := l.DomainGetBlockJobInfo(d, disk.Target.Dev, 0)
		if err != nil {
			return "", err
		}
		if found != 0 {
			name := map[lv.DomainBlockJobType]string{
				lv.DomainBlockJobTypePull:         "block pull",
				lv.DomainBlockJobTypeCopy:         "block copy",
				lv.DomainBlockJobTypeCommit:       "block commit",
				lv.DomainBlockJobTypeActiveCommit: "block commit",
			}[lv.DomainBlockJobType(kind)]
			return cmp.Or(name, "block") + " job on " + disk.Target.Dev, nil
		}
	}
	return "", nil
}
