package vmneeds

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// addHugePages adds one need (a requirement on the host) for each huge page size that the VM
// uses, with the amount of memory that it takes in pages of that size.
func (l *needList) addHugePages() {
	for size, kib := range libvirt.HugePagesOf(l.def) {
		want := url.Values{"kib": {strconv.FormatUint(kib, 10)}}
		if s := l.def.MemoryBacking.MemorySource; s != nil && s.Type == "memfd" {
			want.Set("source", "memfd")
		}
		l.add(NeedHugePages, strconv.FormatUint(size, 10), needQuery(want))
	}
}

var (
	defaultPageSize = regexp.MustCompile(`(?m)^Hugepagesize: +([0-9]+) kB`)
	hugetlbfsMount  = regexp.MustCompile(`(?m)^\S+ \S+ hugetlbfs (?:\S*pagesize=([0-9]+)([KMG]))?`)
)

// hugePageSizes returns the default size of huge pages and those with a hugetlbfs mount, in KiB.
func hugePageSizes(procRoot string) (standard uint64, mounted []uint64, err error) {
	meminfo, err := os.ReadFile(filepath.Join(procRoot, "meminfo"))
	if err != nil {
		return 0, nil, err
	}
	if m := defaultPageSize.FindSubmatch(meminfo); m != nil {
		standard, _ = strconv.ParseUint(string(m[1]), 10, 64)
	}
	mounts, err := os.ReadFile(filepath.Join(procRoot, "mounts"))
	for _, m := range hugetlbfsMount.FindAllStringSubmatch(string(mounts), -1) {
		n, _ := strconv.ParseUint(m[1], 10, 32)
		mounted = append(mounted, cmp.Or(n<<(10*max(strings.Index("KMG", m[2]), 0)), standard))
	}
	return standard, mounted, err
}

// checkHugePages checks that this host has enough free huge pages for a NeedHugePages. home is
// true on the VM's own host. A need that cannot be parsed is assumed to come from a newer
// version of Haven, and its result is Unknown.
func (n Needs) checkHugePages(need haven.Need, home bool) haven.NeedCheck {
	want, _ := url.ParseQuery(need.Value)
	size, sizeErr := strconv.ParseUint(need.Name, 10, 64)
	kib, err := strconv.ParseUint(want.Get("kib"), 10, 64)
	if sizeErr != nil || err != nil {
		return unknownNeedFormat(need)
	}
	standard, mounted, err := hugePageSizes(n.Client.Options().ProcRoot)
	if err != nil {
		return haven.NeedCheck{Met: haven.Unknown, Problem: "cannot check huge pages: " + err.Error(), Fix: "let the agent read /proc"}
	}
	memfd := want.Get("source") == "memfd"
	if size == 0 && !memfd && len(mounted) > 0 && !slices.Contains(mounted, standard) {
		size = mounted[0] // as libvirt does
	}
	if size = cmp.Or(size, standard); size == 0 {
		return needUnmet("the kernel has no huge pages", "boot a kernel with huge pages, or remove hugepages from the VM: virsh edit VM")
	}
	if !memfd && !slices.Contains(mounted, size) {
		return needUnmet(fmt.Sprintf("no hugetlbfs is mounted for pages of %d KiB", size),
			fmt.Sprintf("mount one (mount -t hugetlbfs -o pagesize=%dK none DIRECTORY) and restart libvirt", size))
	}
	count := func(name string) int64 {
		text, _ := os.ReadFile(filepath.Join(n.Client.Options().SysRoot, fmt.Sprintf("kernel/mm/hugepages/hugepages-%dkB", size), name)) // No file, no pages.
		pages, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 48)
		return pages
	}
	free := count("free_hugepages") - count("resv_hugepages")
	if home { // On the VM's own host, the pages in use may be the VM's.
		free = count("nr_hugepages")
	}
	free += max(count("nr_overcommit_hugepages")-count("surplus_hugepages"), 0)
	if needed := int64((kib + size - 1) / size); free < needed {
		return needUnmet(fmt.Sprintf("%d huge pages of %d KiB are free, and the VM needs %d", free, size, needed),
			fmt.Sprintf("reserve more: virsh allocpages --add %dKiB %d, and in the kernel's command line", size, needed-free))
	}
	return needMet()
}
