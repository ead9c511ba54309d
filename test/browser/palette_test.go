package browser

import (
	"bytes"
	"cmp"
	"image"
	"image/color"
	"image/png"
	"maps"
	"slices"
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
