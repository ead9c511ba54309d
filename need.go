package haven

// Need is one thing that a VM requires of the host that starts it. The VM's own host
// lists the needs, and any host can check them without the VM's definition. Equal needs
// of different VMs are checked once. A need never holds a secret.
type Need struct {
	Kind NeedKind `json:"kind"`
	// Name identifies the thing among those of its kind: a path, a UUID or a name.
	Name string `json:"name"`
	// Value is what the thing must match, such as a file's identity or a size. Its format
	// depends on Kind.
	Value string `json:"value,omitempty"`
}

// NeedKind classifies a Need. A host answers Unknown for a kind that it does not know.
type NeedKind string

// The kinds that code outside the hypervisor adapter handles. The adapter defines more.
const (
	// NeedDisk is a file or block device that holds data of the VM. Name is its path and
	// Value its identity on the VM's host: another file at that path does not meet the need.
	NeedDisk NeedKind = "disk"
	// NeedMedium is like NeedDisk, for the image in a CD or floppy drive. Where it is not
	// met, the VM starts with an empty drive.
	NeedMedium NeedKind = "medium"
)

// HoldsData reports whether the need is for the VM's own data. A start without it may do harm,
// because libvirt would use whatever is there. Without any other need a start merely fails.
func (n Need) HoldsData() bool {
	switch n.Kind {
	case NeedDisk, NeedMedium, "optional-disk", "directory", "volume", "local-export":
		return true
	}
	return false
}

// Optional reports whether a VM starts on a host that does not meet the need.
func (n Need) Optional() bool { return n.Kind == NeedMedium }

// NeedCheck is one host's result for one Need.
type NeedCheck struct {
	// Met is Unknown when the host could not find out, for example because its storage hangs.
	Met Tri `json:"met"`
	// Problem says what is missing or could not be checked, without naming the host or the
	// VM: "libvirt secret 5b1d… is not defined". It is empty when Met is Yes.
	Problem string `json:"problem,omitempty"`
	// Remedy tells an operator what to do about it.
	Remedy string `json:"remedy,omitempty"`
}

// String joins the problem and its remedy.
func (c NeedCheck) String() string {
	if c.Remedy == "" {
		return c.Problem
	}
	return c.Problem + " (fix: " + c.Remedy + ")"
}
