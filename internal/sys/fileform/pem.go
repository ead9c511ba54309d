package fileform

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

const byteOrderMark = "\ufeff"

// Blocks returns the PEM blocks of a file, and ignores the text around them. A DER file,
// binary or in base64, becomes the blocks that it would have in PEM.
func Blocks(data []byte) []*pem.Block {
	if blocks := fromDER(data); blocks != nil {
		return blocks
	}
	if text, err := Text(data); err == nil { // Otherwise what is around the blocks may be binary.
		data = text
	}
	// Joining files with cat leaves byte order marks in the middle, and may leave no line break.
	text := strings.NewReplacer(byteOrderMark, "\n", "\r\n", "\n", "\r", "\n", "----------BEGIN", "-----\n-----BEGIN").Replace(string(data))
	if blocks := decodePEM(text); blocks != nil {
		return blocks
	}
	if blocks := decodePEM(realign(text)); blocks != nil {
		return blocks
	}
	der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		return nil
	}
	return fromDER(der)
}

func decodePEM(text string) (blocks []*pem.Block) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	return blocks
}

// realign repairs PEM that passed through a template: indented, or with its line breaks
// replaced by spaces or by the two characters \n.
func realign(text string) string {
	var b strings.Builder
	for line := range strings.Lines(strings.ReplaceAll(text, `\n`, "\n")) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "-----BEGIN ") {
			line = strings.NewReplacer("----- ", "-----\n", " -----", "\n-----").Replace(line)
		}
		if line != "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

// fromDER recognises a DER file by its structure.
func fromDER(der []byte) (blocks []*pem.Block) {
	var parts []asn1.RawValue
	if _, err := asn1.Unmarshal(der, &parts); err != nil || len(parts) < 2 {
		return nil
	}
	if certs, err := x509.ParseCertificates(der); err == nil {
		for _, c := range certs {
			blocks = append(blocks, &pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
		}
		return blocks
	}
	one := func(kind string) []*pem.Block { return []*pem.Block{{Type: kind, Bytes: der}} }
	switch first := parts[0]; {
	case first.Tag == asn1.TagOID:
		return one("PKCS7")
	case first.Tag == asn1.TagInteger && bytes.Equal(first.Bytes, []byte{3}):
		return one("PKCS12")
	case first.Tag == asn1.TagInteger:
		return one("PRIVATE KEY")
	case first.Tag == asn1.TagSequence && parts[1].Tag == asn1.TagOctetString:
		return one("ENCRYPTED PRIVATE KEY")
	}
	return nil
}

// ErrPKCS12 is returned for a PKCS #12 archive, which needs a password.
var ErrPKCS12 = errors.New("the file is a PKCS #12 archive (.pfx, .p12); convert it with: openssl pkcs12 -in FILE -nodes -out host.pem")

// Certificates returns the DER certificates of a file, those in PKCS #7 bundles included.
// If there is none, the error says what the file holds instead.
func Certificates(data []byte) (certs [][]byte, err error) {
	blocks := Blocks(data)
	for _, block := range blocks {
		switch block.Type {
		case "CERTIFICATE", "PKCS7":
			// Microsoft's CA labels PKCS #7 bundles as certificates.
			if bundle := fromPKCS7(block.Bytes); bundle != nil {
				certs = append(certs, bundle...)
			} else if block.Type == "CERTIFICATE" {
				certs = append(certs, block.Bytes)
			}
		case "PKCS12":
			return nil, ErrPKCS12
		}
	}
	switch {
	case len(certs) > 0:
		return certs, nil
	case len(blocks) > 0:
		return nil, fmt.Errorf("no certificate found: the file holds a block of type %.40q", blocks[0].Type)
	case bytes.Contains(data, []byte("-----BEGIN")):
		return nil, errors.New("no certificate found: the PEM block is damaged or cut off")
	}
	if _, err := Text(data); err != nil {
		return nil, fmt.Errorf("no certificate found: the file is not DER, and %w", err)
	}
	return nil, errors.New("no certificate (PEM or DER) found")
}

// fromPKCS7 returns the certificates of a SignedData structure (RFC 2315, section 9.1).
func fromPKCS7(der []byte) (certs [][]byte) {
	var bundle struct {
		Type   asn1.ObjectIdentifier
		Signed struct {
			Version          int
			Digests, Content asn1.RawValue
			Certificates     []asn1.RawValue `asn1:"tag:0"`
		} `asn1:"explicit,tag:0"`
	}
	if _, err := asn1.Unmarshal(der, &bundle); err != nil {
		return nil
	}
	for _, c := range bundle.Signed.Certificates {
		certs = append(certs, c.FullBytes)
	}
	return certs
}

// AddRoots adds the certificates of a file to a pool. It skips those that cannot be parsed,
// as system bundles have some, and fails if none is left.
func AddRoots(pool *x509.CertPool, data []byte) error {
	certs, err := Certificates(data)
	added := false
	for _, der := range certs {
		var cert *x509.Certificate
		if cert, err = x509.ParseCertificate(der); err == nil {
			pool.AddCert(cert)
			added = true
		}
	}
	if added {
		return nil
	}
	return err
}
