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

// withPalette reduces a screenshot to 256 colours, so that it can go into the README.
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
	out := image.NewPaletted(bounds, choosePalette(colours))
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

// choosePalette takes the most frequent colours, then those that are unlike all taken so far,
// since a small symbol's colour is rare but has a meaning, and then more by frequency.
func choosePalette(byFrequency []color.Color) color.Palette {
	const frequent, unlike = 64, 16 << 8
	palette := color.Palette(slices.Clone(byFrequency[:min(len(byFrequency), frequent)]))
	for _, least := range []uint32{unlike, 1} {
		for _, c := range byFrequency {
			if len(palette) < 256 && difference(c, palette.Convert(c)) >= least {
				palette = append(palette, c)
			}
		}
	}
	return palette
}

// difference is the largest difference in one channel.
func difference(a, b color.Color) uint32 {
	r1, g1, b1, _ := a.RGBA()
	r2, g2, b2, _ := b.RGBA()
	return max(max(r1, r2)-min(r1, r2), max(g1, g2)-min(g1, g2), max(b1, b2)-min(b1, b2))
}

// A rare colour is kept if it stands out. Any other becomes a similar one.
func TestPalette(t *testing.T) {
	in := image.NewRGBA(image.Rect(0, 0, 256, 3))
	for x := range 256 {
		for y := range 3 {
			in.Set(x, y, color.RGBA{R: uint8(x), G: uint8(x), B: uint8(x), A: 255})
		}
	}
	in.Set(7, 2, color.RGBA{R: 200, G: 120, A: 255})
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
	for x := range 256 {
		for y := range 3 {
			if got, want := out.At(x, y), in.At(x, y); difference(got, want) > 1<<9 {
				t.Fatalf("the pixel at %d, %d is %v, want %v", x, y, got, want)
			}
		}
	}
}
