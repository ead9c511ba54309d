package nfs4

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

const (
	hostNameFile   = "proc/sys/kernel/hostname"
	identifierFile = "sys/fs/nfs/net/nfs_client/identifier"
	uniqueIDFile   = "sys/module/nfs/parameters/nfs4_unique_id"

	maxIdentifier = 63 // the kernel cuts off the rest
	defaultPort   = 2049
)

// Identify works out this host's client for one NFS mount, from the mount's options as in
// /proc/self/mountinfo and from the files under root. It returns the clients that the
// kernel may have registered, likeliest first, and the address from which the host reaches
// the server, if known. The error tells an operator why no release is possible.
func Identify(root fs.FS, options []string) (candidates []Client, local netip.Addr, err error) {
	mount := mountOptions{}
	for _, option := range options {
		key, value, _ := strings.Cut(option, "=")
		mount[key] = value
	}
	if addr, err := netip.ParseAddr(mount["clientaddr"]); err == nil && !addr.IsUnspecified() {
		local = addr.Unmap()
	}
	minor, versionErr := mount.minorVersion()
	server, serverErr := mount.server()
	names, namesErr := clientNames(root)
	if err := cmp.Or(versionErr, mount.checkTransport(), serverErr, namesErr); err != nil {
		return nil, local, err
	}
	for _, name := range names {
		candidates = append(candidates, Client{Server: server, Minor: minor, Owner: fmt.Sprintf("Linux NFSv4.%d %s", minor, name)})
	}
	return candidates, local, nil
}

type mountOptions map[string]string

func (m mountOptions) minorVersion() (uint32, error) {
	switch version := m["vers"]; version {
	case "4.1":
		return 1, nil
	case "4.2":
		return 2, nil
	case "":
		return 0, errors.New("the mount does not show its NFS version")
	default:
		// NFS 4.0 has a similar call, SETCLIENTID, but answers it alike for known and
		// unknown clients. Neither an identity nor a release could be verified.
		return 0, fmt.Errorf("the mount uses NFSv%s, not 4.1 or 4.2", version)
	}
}

func (m mountOptions) checkTransport() error {
	switch protocol := strings.TrimSuffix(cmp.Or(m["proto"], "tcp"), "6"); {
	case strings.Contains(m["sec"], "krb5"):
		return errors.New("the mount uses Kerberos")
	case cmp.Or(m["xprtsec"], "none") != "none":
		return errors.New("the mount uses TLS")
	case protocol != "tcp":
		return fmt.Errorf("the mount uses %s, not TCP", strings.ToUpper(protocol))
	}
	return nil
}

func (m mountOptions) server() (netip.AddrPort, error) {
	addr, addrErr := netip.ParseAddr(m["addr"])
	port, portErr := strconv.ParseUint(cmp.Or(m["port"], "0"), 10, 16)
	switch addr = addr.Unmap(); {
	case addrErr != nil, portErr != nil, addr.IsUnspecified():
		return netip.AddrPort{}, errors.New("the mount does not show the server's address")
	case addr.IsLoopback():
		return netip.AddrPort{}, errors.New("the server is mounted through a loopback address, which other hosts cannot use")
	case addr.IsLinkLocalUnicast():
		return netip.AddrPort{}, errors.New("the server is mounted through a link-local address, which other hosts cannot use")
	}
	return netip.AddrPortFrom(addr, cmp.Or(uint16(port), defaultPort)), nil
}

// clientNames returns the variable part of the owner, as nfs4_init_uniform_client_string
// builds it in Linux. The kernel keeps the values from the time of the first mount and
// does not show them. Earlier values are not guessed: another machine may have them,
// and the server's answer to Verify would look the same.
func clientNames(root fs.FS) ([]string, error) {
	data, err := fs.ReadFile(root, hostNameFile)
	if err != nil {
		return nil, fmt.Errorf("the host name cannot be read: %w", err)
	}
	host := strings.TrimSuffix(string(data), "\n")
	var names []string
	// Some older kernels have the first file but use only the second.
	for _, file := range []string{identifierFile, uniqueIDFile} {
		data, err := fs.ReadFile(root, file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("the NFS client identifier cannot be read: %w", err)
		}
		// Only the last newline is the file's own. nfs4_unique_id keeps one that echo wrote.
		if id := strings.TrimSuffix(string(data), "\n"); id != "" && id != "(null)" {
			names = append(names, id[:min(len(id), maxIdentifier)]+"/"+host)
		}
	}
	if len(names) > 0 {
		return slices.Compact(names), nil
	}
	if isDefaultName(host) {
		return nil, fmt.Errorf("the host name is %q, which other NFS clients may have too", host)
	}
	return []string{host}, nil
}

// isDefaultName reports whether machines get this host name when nobody chooses one.
func isDefaultName(host string) bool {
	host = strings.TrimSuffix(strings.ToLower(host), ".localdomain")
	return strings.HasPrefix(host, "localhost") || slices.Contains([]string{"", "(none)", "linux", "debian", "ubuntu", "fedora"}, host)
}
