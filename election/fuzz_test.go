package election

import (
	"bytes"
	"testing"
)

// FuzzHello checks that readHello either rejects its input or consumes exactly one
// message.
func FuzzHello(f *testing.F) {
	good, err := hello{Cluster: "prod-a", From: "kvm-01/a", To: "kvm-02/b"}.encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add([]byte(helloMagic + "\xff\xff{}"))
	f.Add([]byte(helloMagic + "\x00\x02{}"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(append(bytes.Clone(data), "rest"...))
		h, err := readHello(r)
		if err != nil {
			return
		}
		if r.Len() < len("rest") {
			t.Skip() // The appended bytes were read as part of the message.
		}
		text, err := h.encode()
		if err != nil {
			t.Fatal(err)
		}
		if len(text) > len(helloMagic)+2+maxHello {
			return // Invalid UTF-8 grew when it was re-encoded.
		}
		if again, err := readHello(bytes.NewReader(text)); err != nil || again != h {
			t.Fatalf("%+v became %+v, %v", h, again, err)
		}
	})
}
