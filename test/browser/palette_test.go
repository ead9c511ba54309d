package browser

import (
	"bytes"
	"cmp"
	"image"
	"image/color"
	"image/png"
	"maps"
	"slices"
	"testing"
)

// withPalette reduces a screenshot to its 256 most frequent colours, so that it can go into the README.
func withPalette(screenshot []byte) ([]byte, error) {
	in, err := png.Decode(bytes.NewReader(screenshot))
	if err != nil {
		return nil, err
	}
	bounds, counts := in.Bounds(), map[color.Color]int{}
	var pixels []color.Color
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			c := in.At(x, y)
			pixels = append(pixels, c)
			counts[c]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(counts), func(a, b color.Color) int { return cmp.Compare(counts[b], counts[a]) })
	out := image.NewPaletted(bounds, colours[:min(len(colours), 256)])
	nearest := map[color.Color]uint8{}
	for _, c := range colours {
		nearest[c] = uint8(out.Palette.Index(c))
	}
	for i, c := range pixels {
		out.Pix[i] = nearest[c]
	}
	var file bytes.Buffer
	err = png.Encode(&file, out)
	return file.Bytes(), err
}

// A picture keeps its frequent colours exactly, and a rare one becomes its nearest.
func TestPalette(t *testing.T) {
	in := image.NewRGBA(image.Rect(0, 0, 256, 3))
	for x := range 256 {
		for y := range 3 {
			in.Set(x, y, color.RGBA{R: uint8(x), G: uint8(x), B: uint8(x), A: 255})
		}
	}
	in.Set(7, 2, color.RGBA{R: 99, G: 100, B: 101, A: 255})
	var file bytes.Buffer
	if err := png.Encode(&file, in); err != nil {
		t.Fatal(err)
	}
	data, err := withPalette(file.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	out, err := png.Decode(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	in.Set(7, 2, color.Gray{Y: 100})
	for x := range 256 {
		for y := range 3 {
			if got, want := color.RGBAModel.Convert(out.At(x, y)), in.At(x, y); got != want {
				t.Fatalf("the pixel at %d, %d is %v, want %v", x, y, got, want)
			}
		}
	}
}
