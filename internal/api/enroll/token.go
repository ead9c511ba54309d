// Package enroll is the protocol by which a host joins a cluster: the join token, the messages, and
// the new host's client. Package agent/operator/join is the server.
package enroll

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

// tokenPrefix lets people and scanners recognise a join token. Its digit is the format's version.
const tokenPrefix = "havenjoin1_"

const maxTokenBytes = 4 << 10

// Secret is the part of a token that proves an invitation.
type Secret [24]byte

// NewSecret returns a random secret.
func NewSecret() (s Secret) {
	_, _ = rand.Read(s[:]) // never returns an error
	return s
}

// Hash returns the secret's SHA-256 in hex, which is all that the ledger keeps of it.
func (s Secret) Hash() string {
	sum := sha256.Sum256(s[:])
	return hex.EncodeToString(sum[:])
}

// Token is everything that a new host needs to find, verify and join a cluster.
type Token struct {
	Cluster   string
	Host      haven.HostID
	Addresses []netip.AddrPort // of agents
	Pin       pki.Pin
	Secret    Secret
}

// String describes the token without its secret.
func (t Token) String() string {
	return fmt.Sprintf("join token for host %s of cluster %s", t.Host, t.Cluster)
}

// Encode returns the token's text. It needs no quoting in a shell, and ends in a checksum.
func (t Token) Encode() string {
	words := []string{t.Cluster, string(t.Host)}
	for _, a := range t.Addresses {
		words = append(words, a.String())
	}
	data := slices.Concat(t.Pin[:], t.Secret[:], []byte(strings.Join(words, " ")))
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

var errDamaged = errors.New("the join token is incomplete or mistyped; copy it again from the output of 'haven host add'")

// ParseToken reads a token's text. White space, such as a line break from a terminal, is ignored.
func ParseToken(text string) (Token, error) {
	body, ok := strings.CutPrefix(strings.Join(strings.Fields(text), ""), tokenPrefix)
	if !ok {
		return Token{}, fmt.Errorf("this is not a join token, which starts with %s; 'haven host add NAME' on a host of the cluster prints one", tokenPrefix)
	}
	var t Token
	data, err := base64.RawURLEncoding.DecodeString(body)
	end := len(data) - crc32.Size
	if err != nil || end < len(t.Pin)+len(t.Secret) || crc32.ChecksumIEEE(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return Token{}, errDamaged
	}
	data = data[copy(t.Pin[:], data):end]
	words := strings.Fields(string(data[copy(t.Secret[:], data):]))
	if len(words) < 3 || pki.CheckCluster(words[0]) != nil {
		return Token{}, errDamaged
	}
	t.Cluster = words[0]
	if t.Host, err = haven.ParseHostID(words[1]); err != nil {
		return Token{}, errDamaged
	}
	for _, w := range words[2:] {
		addr, err := netip.ParseAddrPort(w)
		if err != nil {
			return Token{}, errDamaged
		}
		t.Addresses = append(t.Addresses, addr)
	}
	return t, nil
}

// ReadToken reads a token from a command's argument or from a file. "-" for either means stdin. The
// input may also be the whole join command that 'haven host add' printed.
func ReadToken(arg, file string, stdin io.Reader) (Token, error) {
	switch {
	case (arg == "") == (file == ""):
		return Token{}, errors.New("give the join token once: as the argument, as - for standard input, or with --token-file")
	case arg != "" && arg != "-":
		return ParseToken(arg)
	case file != "" && file != "-":
		f, err := os.Open(file)
		if err != nil {
			return Token{}, fmt.Errorf("read join token: %w", err)
		}
		defer f.Close() //nolint:errcheck // Nothing was written.
		stdin = f
	}
	data, err := io.ReadAll(io.LimitReader(stdin, maxTokenBytes))
	if err != nil {
		return Token{}, fmt.Errorf("read join token: %w", err)
	}
	if data, err = fileform.Text(data); err != nil {
		return Token{}, fmt.Errorf("read join token: the input is %w", err)
	}
	return ParseToken(string(data[max(0, bytes.Index(data, []byte(tokenPrefix))):]))
}
