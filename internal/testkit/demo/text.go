package demo

import (
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// lineWidth is the width of the demo's paragraphs.
const lineWidth = 80

// wrap breaks a paragraph into indented lines.
func wrap(indent, text string) string {
	var lines []string
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= lineWidth {
			lines[last] += " " + word
		} else {
			lines = append(lines, indent+word)
		}
	}
	return strings.Join(lines, "\n")
}

// list names a few VMs, and counts many.
func (d *demo) list(vms []haven.VMID) string {
	var names []string
	for _, id := range vms {
		names = append(names, d.names[id])
	}
	switch n := len(names); {
	case n == 0:
		return "no VMs"
	case n == 1:
		return names[0]
	case n <= 6:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	default:
		return fmt.Sprintf("%d VMs", n)
	}
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
