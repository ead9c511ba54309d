package cephtest

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
)

// Image reads an RBD image through qemu-io. It takes neither the image's lock nor a watch, so a VM can use it meanwhile.
type Image struct {
	name string
	cmd  *exec.Cmd
	in   io.Writer
	out  *bufio.Scanner
}

// OpenImage opens POOL/IMAGE as the administrator. The caller must call Close.
func (c *Cluster) OpenImage(ctx context.Context, name string) (*Image, error) {
	command := c.inNetns([]string{"qemu-io", "-r", "-t", "none", "-f", "raw", "rbd:" + name + ":rados_osd_op_timeout=120:conf=" + c.Conf()})
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &Image{name, cmd, in, bufio.NewScanner(out)}, nil
}

var dumpLine = regexp.MustCompile(`[0-9a-f]{8}:  ((?:[0-9a-f]{2} ){16})`)

// ReadAt reads whole lines of qemu-io's dump, which have 16 bytes.
func (im *Image) ReadAt(p []byte, offset int64) (int, error) {
	if _, err := fmt.Fprintf(im.in, "read -v %d %d\n", offset, len(p)); err != nil {
		return 0, err
	}
	for n := 0; n < len(p); {
		if !im.out.Scan() || strings.Contains(im.out.Text(), "read failed") {
			return n, fmt.Errorf("qemu-io cannot read %s: %s", im.name, im.out.Text())
		}
		if m := dumpLine.FindStringSubmatch(im.out.Text()); m != nil {
			b, _ := hex.DecodeString(strings.ReplaceAll(m[1], " ", "")) // The pattern matches only hexadecimal digits.
			n += copy(p[n:], b)
		}
	}
	return len(p), nil
}

// Close ends qemu-io, which has nothing to save.
func (im *Image) Close() {
	_ = im.cmd.Process.Kill()
	_ = im.cmd.Wait()
}
